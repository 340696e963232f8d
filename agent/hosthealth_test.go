package agent

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/runtimetest"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestEngineFault(t *testing.T) {
	t.Parallel()
	hangs := func(ctx context.Context) error {
		<-ctx.Done()
		return ctx.Err()
	}
	refuses := func(context.Context) error { return errors.New("cannot connect") }
	slow := func(context.Context) error {
		time.Sleep(enginePingTimeout - time.Second)
		return nil
	}
	for name, c := range map[string]struct {
		ask    func(context.Context) error
		lasts  time.Duration
		within time.Duration // steps must leave; 0 for never
	}{
		"hung":                              {hangs, 5 * time.Minute, 50 * time.Second},
		"stopped":                           {refuses, 5 * time.Minute, engineOutageTimeout + 2*enginePollInterval},
		"restarted":                         {refuses, time.Minute, 0},
		"restarted behind a systemd socket": {hangs, 25 * time.Second, 0},
		"busy, so that each answer is late": {slow, 5 * time.Minute, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				e := &engineWatch{changed: func() {}, log: slog.New(slog.DiscardHandler), ping: func(ctx context.Context) error {
					if time.Since(began) < c.lasts {
						return c.ask(ctx)
					}
					return nil
				}}
				tasks := lifecycle.NewTasks(t.Context())
				defer tasks.Stop()
				tasks.Go("watch", func(ctx context.Context) { _ = e.run(ctx) })
				for e.fault() == nil && time.Since(began) < c.lasts+time.Minute {
					time.Sleep(time.Second)
				}
				if (e.fault() != nil) != (c.within > 0) || (c.within > 0 && time.Since(began) > c.within) {
					t.Fatalf("after %s the fault is %v", time.Since(began), e.fault())
				}
				if c.within > 0 {
					wantUnhealthyEngine(t, e)
				}
				time.Sleep(c.lasts)
				if e.fault() != nil || e.refusalReason() != "" {
					t.Errorf("after the repair: %v, %q", e.fault(), e.refusalReason())
				}
			})
		})
	}
}

func wantUnhealthyEngine(t *testing.T, e *engineWatch) {
	t.Helper()
	if !strings.HasPrefix(e.refusalReason(), ci.UnhealthyPrefix) {
		t.Errorf("an agent for containers refuses with %q", e.refusalReason())
	}
	r := &runtimes{watch: e, byExecutor: map[string]runtime.Runtime{ci.ExecutorDocker: nil, ci.ExecutorProcess: nil}}
	described := ci.Agent{Tags: map[string]string{}, Executors: r.offeredExecutors([]string{ci.ExecutorDocker, ci.ExecutorProcess})}
	r.declare(&described)
	if r.refusalReason() != "" || described.Tags[ci.TagDockerEngine] == "" {
		t.Errorf("an agent for both refuses with %q, and has the tags %v", r.refusalReason(), described.Tags)
	}
}

// check sends the order "check" for a rejected step, and returns the answer's problem.
func (b *fixture) check(reason ci.Reason, change func(a *wire.Assignment)) string {
	b.t.Helper()
	order := &pb.AgentOrder{Id: "check", Kind: "check", Reason: string(reason)}
	if change != nil {
		a := wire.Assignment{Attempt: "01gone", Tenant: "pay", Run: "01run", Workflow: "build", Step: ci.Step{ID: "unit"}}
		change(&a)
		var err error
		order.Assignment, err = wire.AssignmentMessage(&a)
		if err != nil {
			b.t.Fatal(err)
		}
	}
	return b.sendOrder(order).GetProblem()
}

func checksItsHost(t *testing.T, b *fixture) {
	needs.Image(t, runtimetest.Image)
	defer b.agent(func(c *Config) { c.Executors = []string{ci.ExecutorDocker, ci.ExecutorProcess} })()
	repo := func(url string) func(*wire.Assignment) { return func(a *wire.Assignment) { a.Source.Repo = url } }
	for name, c := range map[string]struct {
		reason ci.Reason
		step   func(*wire.Assignment)
		want   string
	}{
		"no assignment":        {ci.ReasonInfra, nil, ""},
		"a missing repository": {ci.ReasonCheckout, repo(b.dir + "/none.git"), ""},
		"a closed git port":    {ci.ReasonCheckout, repo("http://me:hunter2@127.0.0.1:1/a.git"), "the repository http://127.0.0.1:1/a.git: "},
		"a local image":        {ci.ReasonImagePull, func(a *wire.Assignment) { a.Step.Image = runtimetest.Image }, ""},
		"a service's closed registry": {ci.ReasonImagePull, func(a *wire.Assignment) {
			a.Step.Image = runtimetest.Image
			a.Step.Services = []ci.StepService{{ID: "db", Image: "127.0.0.1:1/db"}}
		}, "the registry of 127.0.0.1:1/db: "},
	} {
		got := b.check(c.reason, c.step)
		if !strings.HasPrefix(got, c.want) || (got == "") != (c.want == "") || strings.Contains(got, "hunter2") {
			t.Errorf("%s: the problem is %q, want %q", name, got, c.want)
		}
	}
}

func (b *fixture) refusesWith(text string) {
	b.t.Helper()
	b.eventually("the agent refuses with "+text, func() bool {
		return strings.HasPrefix(b.refusalReason, text) && (text == "") == (b.refusalReason == "")
	})
}

func followsItsHealthCommand(t *testing.T, b *fixture) {
	broken := b.dir + "/broken"
	defer b.agent(func(c *Config) {
		c.HealthCommand = "! cat " + broken
		c.HealthInterval = time.Hour
	})()
	b.assign("07a", `until test -e `+b.dir+`/end; do sleep 0.1; done; exit 1`)
	b.eventually("the step is running", func() bool { return b.states["07a"] == "running" })
	b.assign("07b", "echo no GPU >"+broken+"; exit 1")
	b.refusesWith(ci.UnhealthyPrefix + "health_command failed (exit status 1): no GPU")
	b.assign("07c", "true")
	if r := b.report("07c", wire.PhaseRejected); !strings.Contains(r.Message, "no GPU") {
		t.Errorf("%+v", r)
	}
	err := os.Rename(broken, b.dir+"/end")
	if err != nil {
		t.Fatal(err)
	}
	if r := b.report("07a", wire.PhaseFinal); r.Reason != ci.ReasonExitCode {
		t.Errorf("the running step did not reach its own end: %+v", r)
	}
	b.refusesWith("")
	b.wantNoLeftovers(t)
}

func survivesAReadOnlyDisk(t *testing.T, b *fixture) {
	needs.Root(t)
	dir := filepath.Join(b.dir, "disk")
	mount := func(flags uintptr) {
		t.Helper()
		err := syscall.Mount("tmpfs", dir, "tmpfs", flags, "size=4g")
		if err != nil {
			t.Fatal(err)
		}
	}
	err := os.Mkdir(dir, 0o755)
	if err != nil {
		t.Fatal(err)
	}
	mount(0)
	defer func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) }()
	defer b.agent(func(c *Config) { c.Dir = dir })()
	// The agent keeps files open for writing, so the disk is covered instead of remounted.
	mount(syscall.MS_RDONLY)
	b.refusesWith(ci.UnhealthyPrefix + "cannot write to " + dir + ": read-only file system")
	b.assign("08a", "true")
	if r := b.report("08a", wire.PhaseRejected); r.Reason != ci.ReasonInfra {
		t.Errorf("%+v", r)
	}
	if problem := b.check(ci.ReasonInfra, nil); !strings.Contains(problem, "read-only") {
		t.Errorf("the check finds %q", problem)
	}
	err = syscall.Unmount(dir, syscall.MNT_DETACH)
	if err != nil {
		t.Fatal(err)
	}
	b.refusesWith("")
	b.assign("08b", "true")
	if r := b.report("08b", wire.PhaseFinal); r.Outcome != ci.AttemptSucceeded {
		t.Errorf("after the repair: %+v", r)
	}
}
