package agent

import (
	"context"
	"errors"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/docker"
	"github.com/slipway-ci/slipway/agent/runs/runtime/runtimetest"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// An agent that starts without its engine runs process steps and keeps its existing container steps. It runs
// new containers once the engine is available.
func engineComesLate(t *testing.T, b *fixture) {
	needs.Image(t, runtimetest.Image)
	image := func(a *wire.Assignment) {
		a.Step.Image, a.Step.Executor, a.Step.Pull = runtimetest.Image, "", ci.PullNever
	}
	both := func(c *Config) { c.Executors = []string{ci.ExecutorDocker, ci.ExecutorProcess} }
	stop := b.agent(both)
	b.assign("05a", `until test -e end; do sleep 0.1; done; echo over`, image)
	b.eventually("the container is running", func() bool { return b.states["05a"] == "running" })
	stop()
	b.update(func() { delete(b.states, "05a") })

	var info Info
	engine := b.dir + "/engine.sock"
	stop = b.agent(both, func(c *Config) {
		c.DockerHost = "unix://" + engine
		ready := c.Ready
		c.Ready = func(i Info) { info = i; ready(i) }
	})
	if !slices.Equal(info.Executors, []string{ci.ExecutorProcess}) {
		t.Errorf("without its engine the agent offers %v", info.Executors)
	}
	b.update(func() { b.stops = 0 })
	b.assign("05b", `until test -e end; do sleep 0.1; done; echo over`)
	b.eventually("the process is running", func() bool { return b.states["05b"] == "running" && b.states["05a"] == "running" })

	if err := os.Symlink("/var/run/docker.sock", engine); err != nil {
		t.Fatal(err)
	}
	b.touch("end", 2)
	for _, id := range []ci.AttemptID{"05a", "05b"} {
		if r := b.report(id, wire.PhaseFinal); r.Outcome != ci.AttemptSucceeded {
			t.Errorf("%+v", r)
		}
	}
	b.assign("05c", `true`, image)
	if r := b.report("05c", wire.PhaseFinal); r.Outcome != ci.AttemptSucceeded {
		t.Errorf("with its engine: %+v", r)
	}
	b.wantNoLeftovers(t) // the next run of this test reuses the container names
	b.update(func() {
		if b.stops > 0 {
			t.Error("the agent announced a stop when it restarted for its engine")
		}
	})
	stop()
	b.eventually("the agent has announced its stop", func() bool { return b.stops > 0 })
}

// A stop order still applies after the agent has restarted for its engine.
func stopsAfterItsEngineCame(t *testing.T, b *fixture) {
	needs.Image(t, runtimetest.Image)
	engine := b.dir + "/late.sock"
	stop := b.agent(func(c *Config) {
		c.DockerHost, c.Executors = "unix://"+engine, []string{ci.ExecutorDocker, ci.ExecutorProcess}
	})
	defer stop()
	b.assign("06a", `until test -e end; do sleep 0.1; done`)
	b.eventually("the process is running", func() bool { return b.states["06a"] == "running" })
	if r := b.sendOrder(&pb.AgentOrder{Kind: "stop"}); r.GetProblem() != "" {
		t.Errorf("answer %v", r)
	}
	if err := os.Symlink("/var/run/docker.sock", engine); err != nil {
		t.Fatal(err)
	}
	b.eventually("the agent has begun anew", func() bool { return slices.Contains(b.offers, ci.ExecutorDocker) })
	b.touch("end", 1)
	select {
	case <-b.ended:
	case <-time.After(testTimeout):
		t.Fatal("the agent does not end")
	}
}

// Without its engine an agent offers processes, or refuses and says why.
func TestMissingEngine(t *testing.T) {
	t.Parallel()
	both := []string{ci.ExecutorDocker, ci.ExecutorProcess}
	r := &runtimes{missing: errors.New("it is away"), missingSince: time.Now(), byExecutor: map[string]runtime.Runtime{}}
	if reason, offers := r.refusalReason(), r.offeredExecutors(both[:1]); reason != "it is away" || !slices.Equal(offers, both[:1]) {
		t.Errorf("an agent for containers refuses with %q, and offers %v", reason, offers)
	}
	r.byExecutor[ci.ExecutorProcess] = nil
	if reason, offers := r.refusalReason(), r.offeredExecutors(both); reason != "" || !slices.Equal(offers, both[1:]) {
		t.Errorf("an agent for both refuses with %q, and offers %v", reason, offers)
	}
}

// Startup waits for a busy engine as long as awaitEngine does, but gives up quickly on an absent one.
func TestEngineThatIsSlow(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ takes, within time.Duration }{
		"busy":      {enginePingTimeout - time.Second, enginePingTimeout},
		"not there": {0, engineStartupWait + time.Second},
		"hangs":     {time.Hour, enginePingTimeout + time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				_, err := pingAtStartup(t.Context(), func(ctx context.Context) (docker.Info, error) {
					select {
					case <-ctx.Done():
						return docker.Info{}, ctx.Err()
					case <-time.After(c.takes):
					}
					if c.takes == 0 {
						return docker.Info{}, errors.New("connection refused")
					}
					return docker.Info{}, nil
				})
				if took := time.Since(began); (err == nil) != (name == "busy") || took > c.within {
					t.Errorf("after %s: %v", took, err)
				}
			})
		})
	}
}
