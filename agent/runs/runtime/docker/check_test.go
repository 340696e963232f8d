package docker_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/runtimetest"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

func TestCheckLeavesNothing(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	for name, withInit := range map[string]bool{"with an init": true, "without": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg := newConfig()
			if !withInit {
				cfg.Init = ""
			}
			r := open(t, cfg)
			err := r.Check(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			left, err := r.List(t.Context())
			if err != nil || len(left) > 0 {
				t.Errorf("the check left %v (%v)", left, err)
			}
		})
	}
}

// The engine starts the container after the agent has given it up, as one does that wakes from a hang.
func TestPreventedStartRunsNothing(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	r := open(t, newConfig())
	for _, prevented := range []bool{true, false} {
		dir := t.TempDir()
		h := prepare(t, r, runtime.Spec{
			Image: runtimetest.Image, Command: []string{"touch", "/out/ran"}, Mounts: []runtime.Mount{{Source: dir, Target: "/out"}},
		})
		if prevented && !r.PreventStart(h) {
			t.Fatal("a step that has not started cannot be prevented")
		}
		err := r.Start(t.Context(), h)
		if err == nil {
			_, err = r.Wait(t.Context(), h)
		}
		if err != nil {
			t.Fatal(err)
		}
		_, err = os.Stat(filepath.Join(dir, "ran"))
		if os.IsNotExist(err) != prevented || r.PreventStart(h) != prevented {
			t.Errorf("prevented: %v; the command's file: %v", prevented, err)
		}
	}
}
