// Package finalstatus writes status.json for the attempts that ended without their agent's upload, so that
// a reader of LOG_PATH finds the same result as a reader of the API.
//
// The leader writes only committed results. An agent never replaces a status.json, so the leader's
// stays, whichever of them writes first.
package finalstatus

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

const (
	workers      = 4
	writeTimeout = 30 * time.Second
	maxStatus    = 8 << 20 // bytes
)

// Writer is the leader's loop.
type Writer struct {
	Store  *state.Store
	Bucket objectstore.Bucket
	Root   string
}

// target holds the attempt itself, because its run may be archived before the write succeeds.
type target struct {
	path    logpath.Path
	attempt *ci.Attempt
}

func (t target) String() string { return t.path.String() }

// status is the status.json that the leader writes.
type status struct {
	logpath.Status
	// AgentStatus is the file that this one replaced. It may be the only record that the step ran to its end.
	AgentStatus json.RawMessage `json:"agent_status,omitempty"`
}

// Run checks each attempt in the state once per term, until ctx ends.
func (w Writer) Run(ctx context.Context, loops *reconcile.Monitor) error {
	watch := w.Store.Watch()
	defer watch.Close()
	var queue *reconcile.Queue[target]
	queued := map[ci.RunID]map[ci.AttemptID]bool{}
	add := func(r *ci.Run) bool {
		for _, s := range r.Steps {
			for _, a := range s.Attempts {
				if !mayLackStatus(a) || queued[r.ID][a.ID] {
					continue
				}
				if queued[r.ID] == nil {
					queued[r.ID] = map[ci.AttemptID]bool{}
				}
				queued[r.ID][a.ID] = true
				queue.Add(target{path: logpath.Of(w.Root, r, s.ID, a), attempt: a})
			}
		}
		return true
	}
	queue = reconcile.New(reconcile.Config[target]{
		Name: "final_status", Warning: "cannot write the status.json of an attempt; retrying",
		Workers: workers, Changed: watch.C(), Reconcile: w.write,
		Enqueue: func() {
			changes := watch.Changed()
			v := w.Store.View()
			if changes.All {
				clear(queued)
				v.RunsDesc("", add)
			}
			for _, id := range changes.Runs {
				r := v.Run(id)
				if r == nil {
					delete(queued, id)
					continue
				}
				add(r)
			}
		},
	})
	return queue.Run(ctx, loops)
}

// mayLackStatus reports whether an attempt has a LOG_PATH of its own, and may have ended without a complete upload.
func mayLackStatus(a *ci.Attempt) bool {
	if a.Live() || a.Fence == 0 || a.Reused != nil {
		return false
	}
	revoked := a.AcceptedTime == 0 && a.State != ci.AttemptRejected
	return revoked || a.State == ci.AttemptLost || a.Log.Truncated
}

// write stores the attempt's status, unless the bucket has one with the same state.
func (w Writer) write(ctx context.Context, t target) (reconcile.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	existing, err := w.read(ctx, t.path.Status())
	if err != nil && ci.KindOf(err) != ci.NotFound {
		return reconcile.Done, err
	}
	want := status{Status: statusOf(t.attempt)}
	var found struct{ State string }
	err = json.Unmarshal(existing, &found)
	if err == nil {
		want.AgentStatus = existing
	}
	if found.State == want.State {
		return reconcile.Done, nil
	}
	data, err := json.Marshal(want)
	if err != nil {
		return reconcile.Done, err
	}
	_, err = w.Bucket.Put(ctx, t.path.Status(), bytes.NewReader(data), int64(len(data)), objectstore.PutOptions{ContentType: "application/json"})
	return reconcile.Done, err
}

func (w Writer) read(ctx context.Context, key string) ([]byte, error) {
	body, err := w.Bucket.Get(ctx, key, 0, maxStatus)
	if err != nil {
		return nil, err
	}
	data, err := io.ReadAll(body)
	return data, errors.Join(err, body.Close())
}

func statusOf(a *ci.Attempt) logpath.Status {
	s := logpath.Status{
		Attempt: a.ID, Fence: a.Fence, State: a.State.String(), Reason: a.Reason, Message: a.Message,
		FinishedAt: a.FinishedAt, ImageDigest: a.ImageDigest, Usage: logpath.NewUsageStatus(a.Usage),
		Log: logpath.NewLogStatus(a.Log), Outputs: map[string]string{}, Artifacts: []logpath.ArtifactStatus{},
	}
	s.Log.Truncated = true
	maps.Copy(s.Outputs, a.Outputs)
	if a.Exited {
		s.ExitCode = &a.ExitCode
	}
	if !a.StartedAt.IsZero() {
		s.StartedAt = &a.StartedAt
	}
	for _, f := range a.Artifacts {
		s.Artifacts = append(s.Artifacts, logpath.ArtifactStatus(f))
	}
	return s
}
