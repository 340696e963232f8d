package process_test

import (
	"os"
	"testing"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/process"
	"github.com/slipway-ci/slipway/agent/runs/runtime/runtimetest"
	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

func TestMain(m *testing.M) {
	stepinit.MaybeMain()
	needs.NoLeaks(m)
}

func open(t testing.TB, cfg process.Config) *process.Runtime {
	t.Helper()
	r, err := process.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// root returns a directory for Config.Root. t.TempDir could not be removed while steps still exist.
func root(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "slipway-process-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}

func TestConformance(t *testing.T) {
	t.Parallel()
	info := open(t, process.Config{Root: root(t)}).Info()
	t.Logf("limits %v %s", info.Limits, info.Reason)
	runtimetest.Run(t, runtimetest.Harness{
		New: func(t *testing.T) func() runtime.Runtime {
			dir := root(t)
			return func() runtime.Runtime { return open(t, process.Config{Root: dir}) }
		},
		ExtraEnv: append([]string{"PATH", "HOME", "TMPDIR"}, process.CAVariables...),
		Limits:   info.Limits,
	})
}
