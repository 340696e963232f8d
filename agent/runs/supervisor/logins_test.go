package supervisor

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// The coordinators give a restarted agent a newer login than the step has.
func TestTemporaryLoginIsMaskedWhereverTheAgentIsKilled(t *testing.T) {
	t.Parallel()
	login := func(password string) *ci.Credentials {
		return &ci.Credentials{Registries: []ci.RegistryLogin{{Registry: "ecr.example", Username: "AWS", Password: password}}}
	}
	for n, calls := -1, 0; n < calls; n++ {
		synctest.Test(t, func(t *testing.T) {
			var w *fixture
			w = newFixture(t, func(p *proc) {
				w.mu.Lock()
				w.creds = login("a-newer-password")
				w.mu.Unlock()
				p.sleep(time.Second)
				p.print("password=%s;", canary)
				p.end(runtime.Exit{})
			})
			w.creds = login(canary)
			w.set = []wire.Assignment{assignment(func(a *wire.Assignment) { a.Credentials, a.Step.RegistryAuth = true, []string{"ecr"} })}
			w.killAt = n
			for w.runAgent() {
				w.noCanary(t)
			}
			w.checkClean()
			calls = max(calls, len(w.calls))
			if log := w.log(t); !strings.Contains(log, "password=***;") {
				t.Errorf("killed at call %d: the log is %q", n, log)
			}
		})
	}
}
