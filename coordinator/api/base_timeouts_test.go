package api

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http/httptest"
	"testing"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	serverTimeout = 3 * time.Second // the server's timeouts
	slow          = serverTimeout + time.Second
)

// slowBackend simulates an agent that measures its disks and a cluster with a large state.
type slowBackend struct {
	Coordinators
	*state.Store
	restored []byte
}

func (*slowBackend) Order(ctx context.Context, _ ci.AgentID, _ *pb.AgentOrder, _ time.Duration) (*pb.AnswerRequest, error) {
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-time.After(slow):
		return &pb.AnswerRequest{Disk: &pb.DiskReport{Refuses: "no"}}, nil
	}
}

func (s *slowBackend) Restore(_ context.Context, r io.Reader, _ ci.Actor) (state.Rebased, error) {
	all, err := io.ReadAll(r)
	s.restored = all
	return state.Rebased{Epoch: 2}, err
}

func (s *slowBackend) Save(ctx context.Context) (state.Snapshot, error) {
	select {
	case <-ctx.Done():
		return state.Snapshot{}, ctx.Err()
	case <-time.After(slow):
		return s.Snapshot(), nil
	}
}

// Slow calls are exempt from the server's timeouts.
func TestSlowCallsAreNotCutOff(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.do(&state.RegisterAgent{Agent: ci.Agent{ID: "a1", Name: "builder", BootID: "b", Slots: 1}})
	is := &slowBackend{Store: b.store}
	cfg := b.api.cfg
	cfg.Orders, cfg.Coordinators = is, is
	srv := httptest.NewUnstartedServer(New(cfg).Handler())
	srv.Config.ReadTimeout, srv.Config.WriteTimeout = serverTimeout, serverTimeout
	srv.Start()
	t.Cleanup(srv.Close)
	opts := connect.WithInterceptors(wire.ClientErrors(), bearer("secret-ada"))
	admin := slipwayv1connect.NewAdminServiceClient(srv.Client(), srv.URL, opts)
	cluster := slipwayv1connect.NewClusterServiceClient(srv.Client(), srv.URL, opts)
	var g errgroup.Group
	g.Go(func() error {
		if res, err := admin.GetAgentDisk(t.Context(), &pb.GetAgentDiskRequest{Agent: "a1"}); err != nil || res.GetDisk().GetRefuses() != "no" {
			t.Errorf("disk: %v, %v", res, err)
		}
		return nil
	})
	g.Go(func() error {
		stream, err := cluster.SaveSnapshot(t.Context(), &pb.SaveSnapshotRequest{})
		if err != nil || !stream.Receive() || stream.Msg().GetCluster() != "c1" {
			return fmt.Errorf("save: %w", errors.Join(err, stream.Err()))
		}
		for stream.Receive() {
			continue
		}
		return errors.Join(stream.Err(), stream.Close())
	})
	up, err := cluster.RestoreSnapshot(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	part := bytes.Repeat([]byte("x"), 1000)
	for range 3 {
		if err := up.Send(&pb.RestoreSnapshotRequest{Data: part}); err != nil {
			t.Errorf("restore: %v", err)
		}
		<-time.After(slow / 2)
	}
	if res, err := up.CloseAndReceive(); err != nil || res.GetEpoch() != 2 || len(is.restored) != 3*len(part) {
		t.Errorf("restore: %d bytes, %v, %v", len(is.restored), res, err)
	}
	if err := g.Wait(); err != nil {
		t.Error(err)
	}
}

// failureBackend reports the error that ends a restore.
type failureBackend struct {
	Coordinators
	ended chan error
}

func (b failureBackend) Restore(_ context.Context, r io.Reader, _ ci.Actor) (state.Rebased, error) {
	_, err := io.Copy(io.Discard, r)
	b.ended <- err
	return state.Rebased{}, err
}

func TestStalledSnapshotUploadEnds(t *testing.T) {
	t.Parallel()
	backend := failureBackend{ended: make(chan error, 1)}
	cfg := newFixture(t).api.cfg
	cfg.Coordinators = backend
	api := New(cfg)
	api.receiveTimeout = 50 * time.Millisecond
	srv := httptest.NewServer(api.Handler())
	t.Cleanup(srv.Close)
	cluster := slipwayv1connect.NewClusterServiceClient(srv.Client(), srv.URL, connect.WithInterceptors(bearer("secret-ada")))
	upload, err := cluster.RestoreSnapshot(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	_ = upload.Send(&pb.RestoreSnapshotRequest{Data: []byte("x")}) // the deadline may already have passed
	select {
	case err = <-backend.ended:
		if err == nil {
			t.Error("a stalled upload was read as complete")
		}
	case <-time.After(time.Minute):
		t.Error("the server still waits for the upload")
	}
	_, err = upload.CloseAndReceive()
	if err == nil {
		t.Error("the restore succeeded")
	}
}
