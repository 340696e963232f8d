package supervisor

import (
	"errors"
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

func TestCheckCachePath(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := errors.Join(os.Mkdir(dir+"/empty", 0o755), os.Mkdir(dir+"/tools", 0o755), os.WriteFile(dir+"/tools/config", []byte("text"), 0o644),
		os.MkdirAll(dir+"/tmp/pids", 0o755), os.WriteFile(dir+"/tmp/pids/.keep", nil, 0o644), os.WriteFile(dir+"/tmp/.gitignore", []byte("*"), 0o644)); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ path, executor, want string }{
		{"new", ci.ExecutorDocker, ""},
		{"empty", ci.ExecutorProcess, ""},
		{"./tools/", ci.ExecutorDocker, "cannot mount the cache at ./tools/: the workspace has files there, such as config"},
		{"tmp", ci.ExecutorDocker, ""},
		{"tmp", ci.ExecutorProcess, "cannot mount the cache at tmp"},
		{"tools", ci.ExecutorProcess, "cannot mount the cache at tools"},
		{"tools/config", ci.ExecutorDocker, "cannot mount the cache at tools/config"},
	} {
		got := ""
		if err := checkCachePath(dir, c.path, c.executor); err != nil {
			got = err.Error()
		}
		if !strings.HasPrefix(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", c.path, got, c.want)
		}
	}
}

func TestOutputOf100kB(t *testing.T) {
	t.Parallel()
	value := strings.Repeat("x", 100_000)
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, func(p *proc) {
			p.report("outputs", "v="+value)
			p.end(runtime.Exit{})
		})
		w.set = []wire.Assignment{assignment()}
		w.runAgent()
		w.checkClean()
		if got := w.status(t).Outputs["v"]; got != value {
			t.Errorf("the output has %d bytes", len(got))
		}
	})
}
