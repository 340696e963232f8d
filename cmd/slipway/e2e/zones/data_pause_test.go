//go:build e2e

package zones

import (
	"strings"
	"syscall"
	"testing"
	"time"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// TestE2EDataPauseEndsWithoutAgent kills the agent while a backup has paused the service.
func TestE2EDataPauseEndsWithoutAgent(t *testing.T) {
	l := startLedgerIn(t, "none", nil, "a")
	l.settle(t)
	host := l.hosts[0]
	container := host.containers("web")[0]
	paused := func() bool {
		state, err := host.docker("inspect", "--format", "{{.State.Paused}}", container)
		if err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(state) == "true"
	}
	l.shell(t, "web", `yes | head -c 200000000 >/files/busy
		(while sleep 0.02; do echo >>/files/busy; done) >/dev/null 2>&1 </dev/null &`)

	// A frozen agent cannot end the pause between the check and the kill.
	until(t, "the agent is frozen during a pause", func() bool {
		if !paused() {
			_, _ = l.backups.StartBackup(t.Context(), &pb.StartBackupRequest{Volume: ledgerFiles}) // one may be running
			return false
		}
		host.signal(t, syscall.SIGSTOP)
		pass(time.Second)
		if paused() {
			return true
		}
		host.signal(t, syscall.SIGCONT)
		return false
	})
	host.Kill()
	until(t, "the service runs again", func() bool { return !paused() })
}
