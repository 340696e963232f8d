package supervisor

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/workspacefiles"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
	"github.com/slipway-ci/slipway/shared/wire"
)

// fakeSession simulates the coordinator. It commits reports, accepts identical replays, and fails the test if
// a replay differs.
type fakeSession fixture

func (s *fakeSession) Accept(ctx context.Context, id ci.AttemptID, fence uint64) (bool, ci.Want, error) {
	w, run, want := (*fixture)(s), false, ci.WantRun
	err := w.call(ctx, "Accept", func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		switch {
		case w.down:
			return ci.Errorf(ci.Unavailable, "no coordinator")
		case w.refuse:
			return nil
		case w.report(id, wire.PhaseFinal) != nil || w.report(id, wire.PhaseRejected) != nil:
			return ci.Errorf(ci.Conflict, "attempt %s is over", id)
		}
		for _, a := range w.set {
			if a.Attempt == id && a.Fence == fence {
				run, want = a.Want == ci.WantRun, a.Want
			}
		}
		w.accepted[id] = w.accepted[id] || run
		return nil
	})
	return run, want, err
}

func (s *fakeSession) Report(ctx context.Context, r wire.Report) (bool, error) {
	w, accepted := (*fixture)(s), false
	err := w.call(ctx, "Report "+r.Phase, func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.down {
			return ci.Errorf(ci.Unavailable, "no coordinator")
		}
		if r.Outcome == w.invalid && r.Outcome != 0 {
			return ci.Errorf(ci.Invalid, "it has too many bytes")
		}
		if old := w.report(r.Attempt, r.Phase); old != nil {
			if !reflect.DeepEqual(*old, r) && !equivalentReports(*old, r) && !w.lateReports {
				w.t.Errorf("report %s is repeated differently:\n%+v\n%+v", r.Phase, *old, r)
			}
			accepted = true
			return nil
		}
		w.reports = append(w.reports, r)
		accepted = true
		return nil
	})
	return accepted, err
}

// equivalentReports compares reports as a coordinator would. It ignores the log's upload progress, and
// timestamps, which change when a transition is repeated.
func equivalentReports(a, b wire.Report) bool {
	a.Log.Chunks, b.Log.Chunks = 0, 0
	if a.Phase == wire.PhaseExited {
		a.Log, b.Log = ci.LogManifest{}, ci.LogManifest{}
	}
	a.StartedAt, a.FinishedAt = b.StartedAt, b.FinishedAt
	return reflect.DeepEqual(a, b)
}

type fakeWorkspaces fixture

func (s *fakeWorkspaces) Date(context.Context, ci.AttemptID) error { return nil }

func (s *fakeWorkspaces) Prepare(ctx context.Context, a *wire.Assignment, _ *workspacefiles.Start, _ []ci.GitCredential, _ string, logLine func(string)) (Workspace, error) {
	w := (*fixture)(s)
	ws := Workspace{Dir: filepath.Join(w.dir, "work", string(a.Attempt)), Mirror: filepath.Join(w.dir, "mirror")}
	return ws, w.call(ctx, "Checkout", func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		if a.Source.Repo == "bad" {
			return ci.Errorf(ci.Invalid, "no such repository")
		}
		w.checkedOut = a.Source.Repo
		logLine("checked out")
		w.held["workspace "+string(a.Attempt)] = true
		return os.MkdirAll(ws.Dir, 0o755)
	})
}

func (s *fakeWorkspaces) RefreshIndex(context.Context, ci.AttemptID, int64) error { return nil }

func (s *fakeWorkspaces) Offer(ci.AttemptID, *workspacefiles.Unchanged) {}

func (s *fakeWorkspaces) Link(context.Context, ci.AttemptID, []string, func(string)) error {
	return nil
}

func (s *fakeWorkspaces) Adopt(id ci.AttemptID, _ Workspace) {
	w := (*fixture)(s)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.held["workspace "+string(id)] = true
}

func (s *fakeWorkspaces) Release(id ci.AttemptID) error {
	w := (*fixture)(s)
	return w.call(w.agentCtx, "Release", func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.held["workspace "+string(id)] {
			w.freed = time.Now()
		}
		w.held["workspace "+string(id)] = false
		return os.RemoveAll(filepath.Join(w.dir, "work", string(id)))
	})
}

// forget drops all reservations, as a restart of the agent does.
func (s *fakeWorkspaces) forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name := range s.held {
		if strings.HasPrefix(name, "workspace ") {
			s.held[name] = false
		}
	}
}

// sweep deletes the workspaces that were not adopted.
func (s *fakeWorkspaces) sweep() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, held := range s.held {
		if id, ok := strings.CutPrefix(name, "workspace "); ok && !held {
			if err := os.RemoveAll(filepath.Join(s.dir, "work", id)); err != nil {
				s.t.Error(err)
			}
		}
	}
}

type fakeCaches fixture

func (s *fakeCaches) Acquire(ctx context.Context, a *wire.Assignment, _ string, _ func(string)) ([]CacheLease, error) {
	w := (*fixture)(s)
	return []CacheLease{{Spec: a.Step.Caches[0], Source: "/host/cache", Target: "/c"}}, w.call(ctx, "Acquire", func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.held["cache"] = true
		return nil
	})
}

func (s *fakeCaches) Adopt(*wire.Assignment, []CacheLease) {
	w := (*fixture)(s)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.held["cache"] = true
}

func (s *fakeCaches) AcquireWorkspace(context.Context, *wire.Assignment, *workspacefiles.Start, func(string)) (string, error) {
	return "", errors.New("the fixture has only fresh workspaces")
}

func (s *fakeCaches) Commit(_ context.Context, _ ci.AttemptID, how caches.Ending, _ func(string)) []ci.CacheResult {
	w := (*fixture)(s)
	w.mu.Lock()
	defer w.mu.Unlock()
	if how == caches.Passed && len(w.reports) == 0 {
		w.offered = true
	}
	return nil
}

func (s *fakeCaches) Aliases(ci.AttemptID, string) ([]string, error) { return nil, nil }

func (s *fakeCaches) Unmount(ci.AttemptID)                             {}
func (s *fakeCaches) Save(context.Context, ci.AttemptID, func(string)) {}
func (s *fakeCaches) HandOver(context.Context, ci.AttemptID)           {}

func (s *fakeCaches) Release(_ ci.AttemptID, passed bool) {
	w := (*fixture)(s)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.held["cache"] = false
	w.passed = &passed
}

type fakeEndpoints fixture

func (s *fakeEndpoints) Open(ctx context.Context, a *wire.Assignment, e Entrance) (Opened, error) {
	w := (*fixture)(s)
	w.mu.Lock()
	upAt := w.gatewayUpAt
	w.mu.Unlock()
	if time.Until(upAt) > 0 && !retry.Pause(ctx, time.Until(upAt)) {
		return Opened{}, ctx.Err()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.remote {
		e.S3 = S3Grant{}
	}
	w.held["api"], w.held["s3"], w.held["s3 "+e.S3.AccessKey] = true, true, true
	w.keys[a.Attempt] = e.S3.AccessKey
	if e.S3.AccessKey != "" {
		e.S3.Endpoint, e.S3.Region = "http://127.0.0.1:9", "us-east-1"
	}
	return Opened{Folder: "/host/api", S3: e.S3}, nil
}

func (s *fakeEndpoints) Puts(context.Context, ci.AttemptID) (map[string][]byte, error) {
	w := (*fixture)(s)
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.puts), nil
}

func (s *fakeEndpoints) EngineLost(context.Context, ci.AttemptID) (bool, error) {
	if s.muteGateway {
		return false, errors.New("the step gateway does not respond")
	}
	return s.engineLost, nil
}

func (s *fakeEndpoints) FinishToolCaches(context.Context, ci.AttemptID, bool) ([]ci.ToolCacheUse, []string, error) {
	return nil, nil, nil
}

func (s *fakeEndpoints) ToolCacheNotes(context.Context, ci.AttemptID) ([]string, error) {
	return nil, nil
}

func (s *fakeEndpoints) Close(context.Context, *wire.Assignment) error {
	w := (*fixture)(s)
	w.mu.Lock()
	defer w.mu.Unlock()
	for name := range w.held {
		if name == "api" || name == "s3" || len(name) > 2 && name[:3] == "s3 " {
			w.held[name] = false
		}
	}
	return nil
}
