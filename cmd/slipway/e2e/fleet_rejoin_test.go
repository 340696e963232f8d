//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/fleet/join"
)

func (h *host) credentials() *join.Kit {
	h.f.t.Helper()
	kit, err := join.Load(filepath.Join(h.dir, "kit.json"))
	if err != nil {
		h.f.t.Fatal(err)
	}
	return kit
}

// TestE2ERejoin takes a whole cluster offline until every certificate has expired.
func TestE2ERejoin(t *testing.T) {
	t.Parallel()
	c := newCouncil(t)
	c.more = "node_certificates: 30s\n"
	s := c.add("z1", 1)
	s.ready()
	f := c.fleet(s)
	stopped, running := f.joined("stopped", s.NodeAddr), f.joined("running", s.NodeAddr)
	removed, provisioned := f.joined("removed", s.NodeAddr), f.joined("provisioned", s.NodeAddr)
	hosts := []*host{stopped, running, removed, provisioned}
	step := f.submit(on("running", "until test -e "+f.path("go")+"; do sleep 0.1; done"))
	f.awaitStep(step.ID, "s", "running")
	for _, h := range []*host{stopped, removed, provisioned} {
		h.end(syscall.SIGKILL)
	}
	f.must("agent", "remove", "removed", "--yes")
	s.end(syscall.SIGKILL)
	before := map[*host]*join.Kit{}
	c.eventually("all certificates have expired", func() bool {
		for _, h := range hosts {
			if before[h] = h.credentials(); time.Since(before[h].NotAfter) < time.Second {
				return false
			}
		}
		return true
	})

	s.start()
	s.ready()
	stopped.start(true)
	var token struct{ Secret string }
	f.must("agent", "token", "create", "-o", "json").decode(t, &token)
	f.must("agent", "join", s.NodeAddr, "--token", token.Secret, "--data", provisioned.dir)
	provisioned.start(true)
	if err := os.WriteFile(f.path("go"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	f.wait(step.ID).ends(t, 0, "s=passed")
	for _, h := range []*host{stopped, running, provisioned} {
		f.run(on(h.name, "true")).ends(t, 0, "s=passed")
		if now := h.credentials(); now.NodeID != before[h].NodeID || !now.NotAfter.After(before[h].NotAfter) {
			t.Errorf("%s was agent %s, and is %s until %s", h.name, before[h].NodeID, now.NodeID, now.NotAfter)
		}
	}

	refused := func(h *host, why string) {
		t.Helper()
		h.start(false)
		if code := h.over(); code != 6 {
			t.Errorf("%s exits with %d", h.name, code)
		}
		h.says(why, "slipway agent join")
	}
	refused(removed, "was removed from the cluster")
	provisioned.end(syscall.SIGKILL)
	if err := before[provisioned].Save(filepath.Join(provisioned.dir, "kit.json")); err != nil {
		t.Fatal(err)
	}
	refused(provisioned, "the data directory is an old copy")
	audit := f.must("audit", "ls", "--action", "node.rejoin", "-o", "json").stdout
	if strings.Count(audit, "with a certificate that expired at") < 3 || strings.Count(audit, "cannot rejoin") != 2 {
		t.Errorf("audit log:\n%s", audit)
	}
}
