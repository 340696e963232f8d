//go:build e2e && chaos

package e2e

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// TestE2EHostRebootContainers: after a restart of the host a container is there no
// more, or there and dead, and the gateway is gone with its sockets. The attempts
// are lost at once, new ones run, and what the old ones made is swept.
//
//test:suite chaos
func TestE2EHostRebootContainers(t *testing.T) {
	t.Parallel()
	needs.Image(t, busybox)
	needTools(t)
	f := startFleet(t, failpoints(t))
	yaml := "timeout: 5m\ncheckout: false\ndefaults: { pull: never, retry: [{ on: [agent_lost], limit: 1, backoff: 50ms, agent: any }] }\nsteps:\n"
	script := `test "$SLIPWAY_ATTEMPT" -gt 1 && exit; echo up; sleep 600`
	yaml += fmt.Sprintf("- { id: removed, needs: [], image: %q, run: '%s' }\n- { id: dead, needs: [], image: %q, run: '%s' }\n", busybox, script, busybox, script)
	yaml += fmt.Sprintf("- { id: parent, needs: [], image: %q, docker: host, run: 'test \"$SLIPWAY_ATTEMPT\" -gt 1 && exit; docker run -d %s sleep 600; docker network create slipway-e2e-$SLIPWAY_ATTEMPT_ID; echo up; sleep 600' }\n", toolsImage, busybox)
	r := f.submit(yaml)
	ids := []string{"removed", "dead", "parent"}
	for _, id := range ids {
		f.awaitLog(r.ID+"/"+id, "up")
	}
	old := map[string]string{}
	for _, id := range ids {
		old[id] = f.show(r.ID).step(t, id).last(t).ID
	}
	gates := f.gates()
	f.kill()
	for _, pid := range gates {
		_ = syscall.Kill(pid, syscall.SIGKILL)
	}
	docker(t, "rm", "-f", "slipway-"+old["removed"])
	docker(t, append([]string{"kill"}, f.containers("status=running")...)...)
	f.env = append(f.env, "SLIPWAY_TEST_BOOT_ID=another-boot")
	ready := f.readyIn()
	registered := time.Now()
	f.eventually("the new attempts have run", func() bool {
		for _, s := range f.show(r.ID).Steps {
			if s.State != "passed" {
				return false
			}
		}
		return true
	})
	took := time.Since(registered)
	t.Logf("ready after %s; three new attempts have run %s after the agent registered", ready, took.Round(time.Millisecond))
	r = f.wait(r.ID)
	r.ends(t, 0, "removed=passed dead=passed parent=passed")
	for _, id := range ids {
		a := r.step(t, id).Attempts
		// The message shows that the new boot ID ended the attempt, and not the expiry of lost_after.
		if len(a) != 2 || a[0].State != "lost" || a[0].Reason != "agent_lost" || !strings.Contains(a[0].Message, "restarted") {
			t.Errorf("attempts of %s: %+v", id, a)
		}
	}
	f.nothingLeft()
	f.eventually("what the old attempts made is swept", func() bool {
		for _, id := range old {
			label := "label=io.slipway.attempt=" + id
			if docker(t, "ps", "-aq", "--filter", label)+docker(t, "network", "ls", "-q", "--filter", label) != "" {
				return false
			}
		}
		return true
	})
}
