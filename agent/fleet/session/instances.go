package session

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// reportInterval is how often an unchanged report is repeated.
const reportInterval = 5 * time.Second

// Instances runs the host's service instances. No method may block.
type Instances interface {
	Set(*service.Desired)
	// Report returns nil while there is nothing to report.
	Report() *service.Report
	// Changed receives when Report has changed.
	Changed() <-chan struct{}
	// Dismiss stops instances that are not assigned.
	Dismiss([]service.InstanceID)
}

// watchInstances follows the desired state until ctx ends. Its errors do not end the
// connection, since steps work without it.
func (s *Session) watchInstances(ctx context.Context, conn *connection) error {
	for backoff := newBackoff(); ; {
		received, err := s.streamInstances(ctx, conn)
		if ctx.Err() != nil {
			return nil
		}
		if received {
			backoff.Reset()
		}
		s.cfg.Log.Debug("no stream of service instances", "coordinator", conn.addr, "error", conn.checkError(err))
		if !retry.Pause(ctx, backoff.Next()) {
			return nil
		}
	}
}

func (s *Session) streamInstances(ctx context.Context, conn *connection) (received bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	seen := &s.instancesSeen
	stream, err := conn.instances.WatchInstances(ctx, &pb.WatchInstancesRequest{
		Incarnation: conn.incarnation, Seen: &pb.SetIndex{Epoch: seen.Epoch, Applied: seen.Applied},
	})
	if err != nil {
		return false, err
	}
	defer func() { cancel(); _ = stream.Close() }()
	var mirror service.Mirror
	for stream.Receive() {
		var delta service.Delta
		if err := json.Unmarshal(stream.Msg().GetDelta(), &delta); err != nil {
			s.cfg.Log.Error("cannot decode the assigned service instances", "error", err)
			return false, err
		}
		received, *seen = true, index(stream.Msg().GetIndex())
		mirror.Apply(&delta)
		s.cfg.Instances.Set(mirror.Desired())
	}
	return received, stream.Err()
}

// reportInstances sends the host's report immediately, on each change and periodically.
func (s *Session) reportInstances(ctx context.Context, conn *connection) error {
	for backoff := newBackoff(); ; {
		var again <-chan time.Time
		changed := s.cfg.Instances.Changed()
		if r := s.cfg.Instances.Report(); r != nil {
			if err := s.sendInstances(ctx, conn, r); err != nil {
				s.cfg.Log.Debug("cannot report service instances", "coordinator", conn.addr, "error", conn.checkError(err))
				again, changed = time.After(backoff.Next()), nil
			} else if backoff.Reset(); r.Host != nil || len(r.Instances)+len(r.Volumes) > 0 {
				again = time.After(reportInterval)
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-again:
		}
	}
}

func (s *Session) sendInstances(ctx context.Context, conn *connection, r *service.Report) error {
	data, err := json.Marshal(r)
	if err != nil {
		return fmt.Errorf("cannot encode the report: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	res, err := conn.instances.ReportInstances(ctx, &pb.ReportInstancesRequest{Incarnation: conn.incarnation, Report: data})
	var stop []service.InstanceID
	for _, id := range res.GetStop() {
		stop = append(stop, service.InstanceID(id))
	}
	s.cfg.Instances.Dismiss(stop)
	return err
}

// InstanceCredentials fetches the secrets and registry logins of an instance that is
// assigned to this agent. It waits for a coordinator.
func (s *Session) InstanceCredentials(ctx context.Context, key service.Key, id service.InstanceID) (*ci.Credentials, error) {
	conn, err := s.awaitConnection(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	res, err := conn.instances.FetchInstanceCredentials(ctx, &pb.FetchInstanceCredentialsRequest{Incarnation: conn.incarnation, Service: key.String(), Instance: string(id)})
	if err != nil {
		return nil, conn.checkError(err)
	}
	return wire.CredentialsFrom(res.GetCredentials()), nil
}
