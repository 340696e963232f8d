//go:build e2e

package e2e

import (
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/base/launch"
	"github.com/slipway-ci/slipway/shared/base/id"
)

func (c *council) foundThree() {
	c.t.Helper()
	for _, zone := range []string{"z1", "z2", "z3"} {
		c.add(zone, 3)
	}
	for _, s := range c.seats {
		s.ready()
	}
	c.agreed(c.seats, 3, 3)
}

// TestE2ERemoveDroppedMember replaces a founder, of which the state has no record, and then removes the leader through itself.
func TestE2ERemoveDroppedMember(t *testing.T) {
	t.Parallel()
	c := newCouncil(t)
	c.deadAfter = 5 * time.Second
	c.raftMultiplier = 3
	c.foundThree()
	dead := c.seats[2]
	dead.end(syscall.SIGKILL)
	listed := func(at *seat, row string) {
		c.eventually("the member is listed as "+row, func() bool {
			out, _ := c.slipway(at.URL, "cluster", "members")
			return regexp.MustCompile(dead.Node + " +" + row).MatchString(out)
		})
	}
	listed(c.seats[0], "no answer +yes +z3")
	replacement := c.add("z3", 0)
	replacement.ready()
	alive := without(c.seats, dead)
	c.agreed(alive, 3, 3)
	for _, s := range alive {
		s.end(syscall.SIGTERM)
	}
	for _, s := range alive {
		s.start()
	}
	_, leader := c.agreed(alive, 3, 3)
	listed(replacement, "dropped +no +z3")

	out, code := c.slipway(replacement.URL, "cluster", "remove", id.New(), "--yes")
	if code == 0 {
		t.Errorf("a mistyped ID was removed: %s", out)
	}
	c.must(replacement.URL, "cluster", "remove", dead.Node[16:], "--yes")
	dead.start()
	_, err := dead.proc.Wait(patience)
	log := launch.Tail(dead.dir+".log", 2000)
	if err != nil || !strings.Contains(log, "it was removed from the cluster") {
		t.Fatalf("the removed coordinator does not stop: %v\n%s", err, log)
	}
	st, _ := c.agreed(alive, 3, 3)
	if len(st.Warnings) > 0 {
		t.Errorf("warnings remain: %v", st.Warnings)
	}

	c.must(leader.URL, "cluster", "remove", leader.Node, "--yes")
	c.agreed(without(alive, leader), 2, 2)
}

// TestE2ERecoverAdminAccess revokes the last admin token, and follows the runbook.
func TestE2ERecoverAdminAccess(t *testing.T) {
	t.Parallel()
	c := newCouncil(t)
	c.raftMultiplier = 3
	c.foundThree()
	s := c.seats[0]
	token := strings.TrimSpace(c.must(s.URL, "token", "ls", "-o", "name"))
	out, code := c.slipway(s.URL, "token", "revoke", token)
	if code == 0 || !strings.Contains(out, "--yes") {
		t.Fatalf("without confirmation, the exit code is %d: %s", code, out)
	}
	c.must(s.URL, "token", "revoke", token, "--yes")
	restart := func() {
		s.end(syscall.SIGTERM)
		s.start()
		s.ready()
	}
	restart()
	_, code = c.slipway(s.URL, "token", "ls")
	if code == 0 {
		t.Fatal("a restart alone has restored the access")
	}

	err := os.WriteFile(s.TokenFile+".request", nil, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	restart()
	restart()
	tokens := strings.Fields(c.must(s.URL, "token", "ls", "-o", "name"))
	audit := c.must(s.URL, "audit", "ls")
	if len(tokens) != 1 || !strings.Contains(audit, "token.request") {
		t.Errorf("want one new token and its audit entry, got %v and\n%s", tokens, audit)
	}
}
