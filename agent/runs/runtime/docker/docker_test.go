package docker_test

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"os"
	"os/exec"
	goruntime "runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/docker"
	"github.com/slipway-ci/slipway/agent/runs/runtime/runtimetest"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestMain(m *testing.M) {
	// The tests mostly wait for the engine, so run more of them in parallel.
	if flag.Parse(); flag.Lookup("test.parallel").Value.String() == fmt.Sprint(goruntime.GOMAXPROCS(0)) {
		_ = flag.Set("test.parallel", fmt.Sprint(2*goruntime.GOMAXPROCS(0)))
	}
	goleak.VerifyTestMain(m, goleak.Cleanup(func(code int) {
		_ = os.RemoveAll(initDir)
		os.Exit(code)
	}))
}

var initDir string

// buildInit makes a slipway-init for all tests of this package.
var buildInit = sync.OnceValue(func() string {
	dir, err := os.MkdirTemp("", "slipway-init-")
	if err != nil {
		panic(err)
	}
	initDir = dir
	cmd := exec.Command("go", "build", "-o", dir+"/init", "github.com/slipway-ci/slipway/cmd/slipway-init")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		panic(fmt.Sprintf("cannot build slipway-init: %v\n%s", err, out))
	}
	return dir + "/init"
})

// newConfig returns a Config with a cluster and agent that are unique to one test.
func newConfig() docker.Config {
	return docker.Config{Init: buildInit(), Cluster: "test-" + strings.ToLower(rand.Text()), Agent: ci.AgentID("test-" + strings.ToLower(rand.Text()))}
}

func open(t testing.TB, cfg docker.Config) *docker.Runtime {
	t.Helper()
	runtimetest.NeedImage(t) // before the cleanup, which would fail after a skip
	r, err := docker.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := r.Close(ctx); err != nil {
			t.Errorf("Close: %v", err)
		}
	})
	return r
}

func TestConformance(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	cfg := newConfig()
	cfg.Sandboxes = 2
	conformance(t, cfg)
}

func conformance(t *testing.T, cfg docker.Config, except ...string) {
	runtimetest.NeedImage(t)
	cfg.Network = "slipway-test-" + random()[:8]
	// It closes last, so it is the one that deletes the network.
	first := open(t, cfg)
	info, err := first.Ping(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("engine %s, API %s", info.Version, info.API)
	// This step keeps the network in use. Otherwise a test that closes its runtime would delete the
	// network while other tests start steps on it.
	start(t, first, runtime.Spec{Image: runtimetest.Image, Command: []string{"sleep", "3600"}})
	runtimetest.Run(t, runtimetest.Harness{
		New: func(t *testing.T) func() runtime.Runtime {
			// Use separate agent IDs on the one network, because a runtime removes the untracked
			// idle sandboxes of its agent when it starts and closes.
			cfg := cfg
			cfg.Agent = ci.AgentID("test-" + random())
			return func() runtime.Runtime {
				r := open(t, cfg)
				if cfg.Sandboxes > 0 {
					warm(t, r, 1)
				}
				return r
			}
		},
		Image:     runtimetest.Image,
		ExtraEnv:  []string{"PATH", "HOME", "HOSTNAME"},
		LossyUTF8: cfg.Init == "", // the engine keeps the log
		Limits:    []string{"memory", "pids"},
		Except:    except,
	})
}
