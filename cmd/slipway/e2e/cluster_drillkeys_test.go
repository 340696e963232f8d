//go:build e2e

package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestE2EDrillRotateGossipKey: the key of the gossip is replaced while steps run, and
// none fails. An agent that was away comes back; a coordinator with the old key stays out.
func TestE2EDrillRotateGossipKey(t *testing.T) {
	t.Parallel()
	c := newCouncil(t)
	for _, zone := range []string{"z1", "z2", "z3"} {
		c.add(zone, 3)
	}
	for _, s := range c.seats {
		s.ready()
	}
	_, leader := c.agreed(c.seats, 3, 3)
	f := c.fleet(leader)
	f.joined("h1", c.seats[0].NodeAddr)
	away := f.joined("h2", c.seats[1].NodeAddr)
	away.end(syscall.SIGTERM)
	old, err := os.ReadFile(filepath.Join(c.home, "secret"))
	if err != nil {
		t.Fatal(err)
	}

	long := f.submit(on("h1", "until test -e "+f.path("go")+"; do sleep 0.1; done"))
	f.awaitStep(long.ID, "s", "running")
	begun := time.Now()
	out := c.must(leader.URL, "cluster", "rotate-gossip-key")
	t.Logf("the key of the gossip was replaced within %s", time.Since(begun).Round(time.Millisecond))
	if !strings.Contains(out, "all nodes have the new one") {
		t.Errorf("it says %s", out)
	}
	f.run(on("h1", "echo after")).ends(t, 0, "s=passed")
	if err := os.WriteFile(f.path("go"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	f.wait(long.ID).ends(t, 0, "s=passed")
	if fresh, err := os.ReadFile(filepath.Join(c.home, "secret")); err != nil || string(fresh) == string(old) {
		t.Errorf("the secret holds the old key (%v)", err)
	}

	away.start(true)
	f.run(on("h2", "echo back")).ends(t, 0, "s=passed")
	f.eventually("the agent that was away has the new key", func() bool {
		raw, err := os.ReadFile(filepath.Join(away.dir, "kit.json"))
		return err == nil && strings.Contains(string(raw), `"Keys": 3`)
	})

	if err := os.WriteFile(filepath.Join(c.home, "old"), old, 0o600); err != nil {
		t.Fatal(err)
	}
	stranger := c.add("z1", 0, filepath.Join(c.home, "old"))
	known := c.add("z1", 0)
	known.ready()
	if stranger.proc.Exited() {
		t.Error("it ended")
	}
	if raw := stranger.proc.Stdout(); len(raw) > 0 {
		t.Errorf("a coordinator with the old key is in: %s", raw)
	}
	if n := len(c.status(leader).Members); n != 4 {
		t.Errorf("%d members, want the three and the one with the new key", n)
	}
}

// TestE2EDrillRotateCA: all certificates are replaced while steps run, and none fails. An
// agent that is away is waited for. Who has the old authority stays out.
func TestE2EDrillRotateCA(t *testing.T) {
	t.Parallel()
	c := newCouncil(t)
	for _, zone := range []string{"z1", "z2", "z3"} {
		c.add(zone, 3)
	}
	for _, s := range c.seats {
		s.ready()
	}
	_, leader := c.agreed(c.seats, 3, 3)
	f := c.fleet(leader)
	f.joined("h1", c.seats[0].NodeAddr)
	away := f.joined("h2", c.seats[1].NodeAddr)
	away.end(syscall.SIGTERM)
	old, err := os.ReadFile(filepath.Join(c.home, "secret"))
	if err != nil {
		t.Fatal(err)
	}
	var before struct{ Secret string }
	f.must("agent", "token", "create", "-o", "json").decode(t, &before)

	long := f.submit(on("h1", "until test -e "+f.path("go")+"; do sleep 0.1; done"))
	f.awaitStep(long.ID, "s", "running")
	begun := time.Now()
	leaked := c.fleet(leader)
	ended := replaceCA(c, f, leader)
	f.run(on("h1", "echo meanwhile")).ends(t, 0, "s=passed")
	away.start(true)
	if err := ended(); err != nil {
		t.Fatalf("rotate-ca: %v", err)
	}
	t.Logf("the certificate authority was replaced within %s", time.Since(begun).Round(time.Millisecond))
	if res := leaked.do("token", "ls"); res.code == 0 {
		t.Errorf("the token that the old secret reveals still works: %s", res)
	}
	for _, s := range c.seats {
		c.fleet(s).must("token", "ls")
	}
	for _, h := range []string{"h1", "h2"} {
		f.run(on(h, "echo after")).ends(t, 0, "s=passed")
	}
	if err := os.WriteFile(f.path("go"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	f.wait(long.ID).ends(t, 0, "s=passed")

	res := f.do("agent", "join", leader.NodeAddr, "--token", before.Secret, "--data", f.path("h3"))
	if res.code == 0 || !strings.Contains(res.stderr, "create another token") {
		t.Errorf("a join token of before: %s", res)
	}
	if err := os.WriteFile(filepath.Join(c.home, "old"), old, 0o600); err != nil {
		t.Fatal(err)
	}
	stranger := c.add("z1", 0, filepath.Join(c.home, "old"))
	c.add("z1", 0).ready()
	if raw := stranger.proc.Stdout(); len(raw) > 0 {
		t.Errorf("a coordinator with the old authority is in: %s", raw)
	}
	leader.end(syscall.SIGTERM) // a restart finds the new authority in its secret
	leader.start()
	leader.ready()
	f.run(on("h1", "echo restarted")).ends(t, 0, "s=passed")

	// Once more, without the one that is away: it has to join anew.
	away.end(syscall.SIGTERM)
	ended = replaceCA(c, f, leader)
	f.must("cluster", "rotate-ca", "--force", "--yes")
	if err := ended(); err != nil {
		t.Fatalf("rotate-ca, once somebody forced it: %v", err)
	}
	f.run(on("h1", "echo forced")).ends(t, 0, "s=passed")
	away.start(false)
	f.eventually("an agent with the old authority says what to do", func() bool {
		log, err := os.ReadFile(away.log)
		return err == nil && strings.Contains(string(log), "slipway agent join --force")
	})
}

// replaceCA begins to replace the authority, and returns when that waits for h2. The fleet then has the new first token.
func replaceCA(c *council, f *fleet, leader *seat) (wait func() error) {
	f.t.Helper()
	// Like root on a coordinator's host, the command reads the token file.
	contexts := fmt.Sprintf("current: local\ncontexts:\n- { name: local, url: %q, token_file: %q }\n", leader.URL, leader.TokenFile)
	config := f.t.TempDir()
	err := errors.Join(os.Mkdir(filepath.Join(config, "slipway"), 0o700), os.WriteFile(filepath.Join(config, "slipway/config.yaml"), []byte(contexts), 0o600))
	if err != nil {
		f.t.Fatal(err)
	}
	rotating := f.command("cluster", "rotate-ca")
	rotating.Env = []string{"HOME=" + config, "XDG_CONFIG_HOME=" + config}
	if err := rotating.Start(); err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() { _ = rotating.Process.Kill() })
	f.eventually("it waits for the agent that is away", func() bool {
		status, _ := c.slipway(leader.URL, "cluster", "status") // fails if the token is replaced at that moment
		return strings.Contains(status, "agent h2, which is offline")
	})
	f.token = c.fleet(leader).token
	return rotating.Wait
}
