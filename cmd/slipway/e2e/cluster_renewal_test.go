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

// fleet is the cluster as a client sees it, to run steps and hosts with.
func (c *council) fleet(s *seat) *fleet {
	c.t.Helper()
	token, err := os.ReadFile(s.TokenFile)
	if err != nil {
		c.t.Fatal(err)
	}
	home, err := os.MkdirTemp("/tmp", "swe") // short, since sockets lie below it
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = os.RemoveAll(home) })
	return &fleet{t: c.t, bin: c.bin, home: home, URL: s.URL, token: strings.TrimSpace(string(token))}
}

// joined makes a host an agent of the cluster.
func (f *fleet) joined(name, coordinator string) *host {
	f.t.Helper()
	var made struct{ Secret string }
	f.must("agent", "token", "create", "-o", "json").decode(f.t, &made)
	f.must("agent", "join", coordinator, "--token", made.Secret, "--data", f.path(name))
	return f.host(name, f.path(name), true)
}

// TestE2ECertificatesAreRenewed: a coordinator, an agent and its step live for longer than
// their first certificates, and meet again after that.
func TestE2ECertificatesAreRenewed(t *testing.T) {
	t.Parallel()
	c := newCouncil(t)
	c.more = "node_certificates: 30s\n"
	s := c.add("z1", 1)
	s.ready()
	f := c.fleet(s)
	h := f.joined("h1", s.NodeAddr)
	ends := func() time.Time {
		kit, err := join.Load(filepath.Join(h.dir, "kit.json"))
		if err != nil {
			t.Fatal(err)
		}
		return kit.NotAfter
	}
	first := ends()
	long := f.submit(on("h1", "until test -e "+f.path("go")+"; do sleep 0.1; done"))
	f.awaitStep(long.ID, "s", "running")
	c.eventually("the first certificate has ended", func() bool { return time.Now().After(first) })
	if now := ends(); !now.After(time.Now()) {
		t.Errorf("the agent has a certificate that ended at %s", now)
	}
	s.end(syscall.SIGKILL) // both have to show what they have
	s.start()
	s.ready()
	if err := os.WriteFile(f.path("go"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	f.wait(long.ID).ends(t, 0, "s=passed")
	f.run(on("h1", "echo after")).ends(t, 0, "s=passed")
}
