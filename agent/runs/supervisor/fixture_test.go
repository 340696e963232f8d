package supervisor

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/logship"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/wire"
)

func TestMain(m *testing.M) { needs.NoLeaks(m) }

var errKilled = errors.New("the agent is killed")

// fixture simulates everything that outlives a supervisor: an engine, a coordinator, a bucket and a disk. The
// agent can be killed before or after each call into it.
type fixture struct {
	disk          Disk // nil: never full
	serves        func(ci.TenantID) error
	prepared      func() // called when a container is created
	t             *testing.T
	dir           string
	boot          string
	noExecutor    bool // the agent has no executor
	remote        bool // steps do not reach the S3 endpoint
	bucket        *objectstoretest.Fake
	rt            *fakeRuntime
	programs      *lifecycle.Tasks
	began         time.Time
	booted        time.Time     // the host booted an hour before this time
	deadline      time.Duration // of uploads
	partialOutage bool          // the bucket rejects this attempt's uploads, but accepts others

	mu          sync.Mutex
	set         []wire.Assignment // the coordinator's assignments
	index       uint64
	down        bool            // the coordinator is unavailable
	refuse      bool            // the coordinator refuses every accept
	invalid     ci.AttemptState // the coordinator refuses reports with this outcome
	accepted    map[ci.AttemptID]bool
	reports     []wire.Report
	puts        map[string][]byte       // reports that the step has put through S3
	muteGateway bool                    // the gateway has no report bodies, and fails EngineLost
	offered     bool                    // the caches were marked as passed before any report
	held        map[string]bool         // workspaces, caches, endpoints
	gatewayUpAt time.Time               // Open blocks until this time
	keys        map[ci.AttemptID]string // the S3 access key of the last Open
	storeHangs  bool                    // GetReport blocks
	passed      *bool                   // the argument of Caches.Release
	failsLater  bool                    // the bucket fails after the upload of artifacts
	freed       time.Time               // when a workspace was last released
	sup         *Supervisor
	agentCtx    context.Context // ends when the agent is killed
	kill        context.CancelFunc
	sweeps      []Sweep
	calls       []string
	killAt      int // the call at which the agent dies; -1 never
	after       bool

	creds      *ci.Credentials // nil: the coordinator refuses with credsErr
	credsErr   error
	checkedOut string // the URL of the last checkout

	adjust      func(*Deps) // may be nil
	lateReports bool        // a repeated report may differ from the first

	engineLost bool // the result of Doors.EngineLost

	// These simulate an agent that is not root, and are nil otherwise.
	takeOver  func(ctx context.Context, dirs ...string) error
	removeAll func(path string) error
}

func newFixture(t *testing.T, program func(p *proc)) *fixture {
	t.Helper()
	w := &fixture{
		t: t, dir: t.TempDir(), boot: "boot-1", bucket: objectstoretest.Memory(), began: time.Now(), booted: time.Now(),
		accepted: map[ci.AttemptID]bool{}, held: map[string]bool{}, keys: map[ci.AttemptID]string{}, puts: map[string][]byte{}, killAt: -1,
		programs: lifecycle.NewTasks(t.Context()),
	}
	w.rt = &fakeRuntime{w: w, program: program, procs: map[ci.AttemptID]*proc{}}
	return w
}

// assignment returns the assignment of an ordinary step, with the given changes.
func assignment(change ...func(a *wire.Assignment)) wire.Assignment {
	a := wire.Assignment{
		Attempt: "01attempt", Fence: 7, Number: 1, Generation: 1, Tenant: "pay", Run: "01run", Workflow: "build",
		LogPath: "s3://b/c/t/pay/r/01run/unit/1-7", CacheSeed: "seed",
		Step: ci.Step{ID: "unit", Executor: "fake", Run: "make", S3: true, Caches: []ci.CacheSpec{{Path: "/c", Key: "k"}}},
	}
	for _, f := range change {
		f(&a)
	}
	return a
}

// call is a point at which the agent can die.
func (w *fixture) call(ctx context.Context, name string, effect func() error) error {
	w.mu.Lock()
	n := len(w.calls)
	w.calls = append(w.calls, name)
	dies, after, kill := n == w.killAt, w.after, w.kill
	w.mu.Unlock()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if dies && !after {
		kill()
		return errKilled
	}
	err := effect()
	if dies && after {
		kill()
		return errKilled
	}
	return err
}

func (w *fixture) deps() Deps {
	log := slog.New(slog.DiscardHandler)
	if testing.Verbose() {
		log = slog.New(slog.NewTextHandler(w.t.Output(), &slog.HandlerOptions{Level: slog.LevelDebug}))
	}
	ship := logship.New(logship.Config{Bucket: w.bucket, Log: log})
	executors := map[string]runtime.Runtime{"fake": w.rt}
	if w.noExecutor {
		clear(executors)
	}
	d := Deps{
		Dir: filepath.Join(w.dir, "agent"), BootID: w.boot, Runtimes: executors,
		Credentials: w.credentials, Session: (*fakeSession)(w), Workspaces: (*fakeWorkspaces)(w), Caches: (*fakeCaches)(w),
		Doors: (*fakeEndpoints)(w), Logs: fakeLogs{ship}, Store: &fakeStore{ship, w}, Disk: w.disk, Serves: w.serves,
		Boottime: w.boottime, UploadDeadline: w.deadline, Refused: w.refused(ship), Sweeps: w.sweeps, TakeOver: w.takeOver, RemoveAll: w.removeAll, Log: log,
	}
	if w.adjust != nil {
		w.adjust(&d)
	}
	return d
}

func (w *fixture) refused(s *logship.Shipper) func() time.Duration {
	if w.partialOutage {
		return func() time.Duration { return 0 }
	}
	return s.Refused
}

// boottime starts at one hour, because a host boots before its agent starts.
func (w *fixture) boottime() time.Duration { return time.Hour + time.Since(w.booted) }

type fakeLogs struct{ s *logship.Shipper }

func (l fakeLogs) Open(id ci.AttemptID, dir string, path logpath.Path) (Log, error) {
	return l.s.Open(id, dir, path)
}

// fakeStore adds kill points and faults to the real store.
type fakeStore struct {
	*logship.Shipper
	w *fixture
}

func (s *fakeStore) PutStatus(ctx context.Context, at logpath.Path, st logpath.Status) error {
	return s.w.call(ctx, "PutStatus", func() error { return s.Shipper.PutStatus(ctx, at, st) })
}

func (s *fakeStore) Artifacts(
	ctx context.Context, at logpath.Path, dir string, specs []ci.ArtifactSpec, mask func([]byte, bool) ([]byte, bool), warn func(string, ...any),
) (found []ci.Artifact, err error) {
	err = s.w.call(ctx, "Artifacts", func() error {
		found, err = s.Shipper.Artifacts(ctx, at, dir, specs, mask, warn)
		s.w.mu.Lock()
		defer s.w.mu.Unlock()
		if s.w.failsLater {
			s.w.failsLater = false
			s.w.bucket.Down(true)
		}
		return err
	})
	return found, err
}

func (s *fakeStore) GetReport(ctx context.Context, key string) ([]byte, error) {
	s.w.mu.Lock()
	mute := s.w.storeHangs
	s.w.mu.Unlock()
	if mute {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return s.Shipper.GetReport(ctx, key)
}

// setWant changes the desired state of all attempts.
func (w *fixture) setWant(want ci.Want, why ci.Reason) {
	w.mu.Lock()
	for i := range w.set {
		w.set[i].Want, w.set[i].WantReason = want, why
	}
	w.mu.Unlock()
	w.send()
}

// send sends the full set of unfinished assignments to the running agent, if any.
func (w *fixture) send() {
	w.mu.Lock()
	var live []wire.Assignment
	for _, a := range w.set {
		if r := w.report(a.Attempt, wire.PhaseFinal); r == nil && w.report(a.Attempt, wire.PhaseRejected) == nil {
			live = append(live, a)
		}
	}
	w.index++
	sup, at := w.sup, wire.Index{Epoch: 1, Applied: w.index}
	w.mu.Unlock()
	if sup != nil {
		sup.Set(at, true, live, nil)
	}
}

// report finds a report; the caller holds mu.
func (w *fixture) report(id ci.AttemptID, phase string) *wire.Report {
	for i := range w.reports {
		if w.reports[i].Attempt == id && w.reports[i].Phase == phase {
			return &w.reports[i]
		}
	}
	return nil
}

// final returns the committed report of a phase.
func (w *fixture) final(phase string) wire.Report {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	r := w.report("01attempt", phase)
	if r == nil {
		w.t.Fatalf("no %s report; there are %+v", phase, w.reports)
	}
	return *r
}

func (w *fixture) isAccepted(id ci.AttemptID) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.accepted[id]
}

// runAgent runs an agent until it is killed or idle.
func (w *fixture) runAgent() (died bool) {
	w.t.Helper()
	ctx, kill := context.WithCancel(w.t.Context())
	defer kill()
	w.mu.Lock()
	w.agentCtx, w.kill = ctx, kill
	w.mu.Unlock()
	(*fakeWorkspaces)(w).forget()
	sup, err := New(w.deps())
	if err != nil {
		w.t.Fatal(err)
	}
	(*fakeWorkspaces)(w).sweep()
	tasks := lifecycle.NewTasks(ctx)
	tasks.Go("supervisor", func(ctx context.Context) {
		if err := sup.Run(ctx); err != nil {
			w.t.Error(err)
		}
	})
	w.mu.Lock()
	w.sup = sup
	w.mu.Unlock()
	w.send()
	idle := sup.Idle(ctx)
	w.mu.Lock()
	w.sup = nil
	w.mu.Unlock()
	if err := tasks.Stop(); err != nil {
		w.t.Error(err)
	}
	return idle != nil
}

// checkClean checks that no resources of any attempt remain.
func (w *fixture) checkClean() {
	w.t.Helper()
	if err := w.programs.Wait(); err != nil {
		w.t.Error(err)
	}
	if len(w.rt.procs) > 0 {
		w.t.Errorf("containers remain: %v", w.rt.procs)
	}
	for name, held := range w.held {
		if held {
			w.t.Errorf("%s remains", name)
		}
	}
	if left, _ := filepath.Glob(filepath.Join(w.dir, "agent", "secrets-*")); len(left) > 0 {
		w.t.Errorf("%v remain", left)
	}
	for _, dir := range []string{"journal", "attempts"} {
		files, err := os.ReadDir(filepath.Join(w.dir, "agent", dir))
		if err != nil && !os.IsNotExist(err) { // an agent that rejects its only attempt may not have created it
			w.t.Error(err)
		}
		for _, f := range files {
			if f.Name() != indexFile {
				w.t.Errorf("%s/%s remains", dir, f.Name())
			}
		}
	}
}
