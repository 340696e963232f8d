//go:build e2e

package zones

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/retry"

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

// TestE2EDataPauseFailsNoRequest sends more requests during a pause than the server's listen queue holds, through both hosts.
func TestE2EDataPauseFailsNoRequest(t *testing.T) {
	l := startLedger(t, "none", nil)
	l.settle(t)
	l.shell(t, "web", `echo hello >/www/index.html; yes | head -c 200000000 >/files/busy
		(while sleep 0.02; do echo >>/files/busy; done) >/dev/null 2>&1 </dev/null &`)
	clients := lifecycle.NewTasks(t.Context())
	for _, h := range slices.Repeat(l.hosts, 10) {
		clients.Go("client", func(ctx context.Context) {
			c := newHTTPClient()
			defer c.CloseIdleConnections()
			for retry.Pause(ctx, 200*time.Millisecond) {
				if _, err := h.request(c, http.MethodGet, "/"); err != nil {
					t.Errorf("a request through %s: %v", h.host.name, err)
					return
				}
			}
		})
	}
	began := time.Now()
	err := l.command("volume", "backup", ledgerFiles)
	if err := errors.Join(err, clients.Stop()); err != nil {
		t.Fatal(err)
	}
	own, _ := l.hostsOf(t, "web")
	pauses, err := own.docker("events", "--filter", "event=pause", "--since", fmt.Sprint(began.Unix()), "--until", fmt.Sprint(time.Now().Unix()+1))
	if err != nil || pauses == "" {
		t.Errorf("the backup has not paused the instance: %v", err)
	}
	if in := l.awaitService(t, "web", "settles", settled).GetInstances()[0]; in.GetRestarts() != 0 {
		t.Errorf("the pause has restarted the instance: %v", in)
	}
}
