//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// with runs a verb with another token.
func (f *fleet) with(secret string, args ...string) result {
	f.t.Helper()
	cmd := f.command(args...)
	cmd.Env = f.environ("SLIPWAY_URL="+f.URL, "SLIPWAY_TOKEN="+secret, "NO_COLOR=1")
	return f.finish(cmd)
}

type madeToken struct {
	Secret string
	Token  struct{ ID string }
}

func (f *fleet) newToken(args ...string) madeToken {
	f.t.Helper()
	var made madeToken
	f.must(append([]string{"token", "create", "-o", "json"}, args...)...).decode(f.t, &made)
	return made
}

// oneStep writes a file of one step.
func (f *fleet) oneStep(name, step string) string {
	f.t.Helper()
	path := f.path(name + ".yaml")
	text := "version: 1\nname: " + name + "\ndefaults: { executor: process, timeout: 5m }\nsteps: [{ id: s, " + step + " }]\n"
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		f.t.Fatal(err)
	}
	return path
}

// TestE2ETokensAndTenants: a member works in their tenant and sees no other, a
// viewer only looks, and a revoked token is of no use at once.
//
//test:suite e2e core
func TestE2ETokensAndTenants(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker())
	f.must("tenant", "create", "shop", "--grant", "host_access", "--max-queued", "2")
	ada := f.newToken("--user", "ada", "--tenant", "shop", "--ttl", "1h")
	vera := f.newToken("--user", "vera", "--tenant", "shop", "--role", "viewer")
	boss := f.newToken("--user", "bob", "--tenant", "shop", "--role", "admin")
	other := f.submit(`{ timeout: 5m, defaults: { executor: process }, steps: [{ id: s, run: "true" }] }`)

	file := f.oneStep("hello", `run: echo hello`)
	f.with(ada.Secret, "run", "-f", file, "--wait").ends(t, 0)
	if out := f.with(ada.Secret, "runs", "ls").stdout; !strings.Contains(out, "hello") || strings.Contains(out, other.ID[len(other.ID)-8:]) {
		t.Errorf("ada sees\n%s", out)
	}
	f.with(ada.Secret, "runs", "show", other.ID).ends(t, 5, "there is no run")
	f.with(ada.Secret, "token", "ls").ends(t, 6, "needs the role admin")
	f.with(vera.Secret, "runs", "ls").ends(t, 0)
	f.with(vera.Secret, "run", "-f", file).ends(t, 6, "needs the role member")
	if out := f.with(boss.Secret, "token", "ls").stdout; !strings.Contains(out, "ada") || !strings.Contains(out, "vera") || strings.Contains(out, "(all)") {
		t.Errorf("bob sees the tokens\n%s", out)
	}
	f.with(boss.Secret, "tenant", "create", "mine").ends(t, 6, "administers tenant shop alone")
	f.with(boss.Secret, "token", "create", "--user", "x", "--all-tenants").ends(t, 6, "for all tenants")

	three := f.path("three.yaml")
	if err := os.WriteFile(three, []byte("version: 1\nname: three\ndefaults: { executor: process, timeout: 5m }\nsteps: [{ id: a, run: x }, { id: b, run: x }, { id: c, run: x }]\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if res := f.with(ada.Secret, "run", "-f", three); res.code == 0 || !strings.Contains(res.stderr, "the limit is 2") {
		t.Errorf("beyond the quota: %s", res)
	}
	f.must("tenant", "quota", "shop", "--max-queued", "0")

	f.must("token", "revoke", ada.Token.ID)
	f.with(ada.Secret, "runs", "ls").ends(t, 6, "not known here")
	var actions []string
	for _, e := range f.audit() {
		actions = append(actions, e.Action)
	}
	for _, want := range []string{"tenant.create", "token.create", "tenant.quota", "token.revoke", "token.use"} {
		if !strings.Contains(strings.Join(actions, " "), want) {
			t.Errorf("no %s in the audit: %v", want, actions)
		}
	}
}

// TestE2EJoinAndRemove: the line that a token prints makes a host an agent of a
// tenant's pool; it runs that tenant's steps and no other's, and ends when it is
// removed.
func TestE2EJoinAndRemove(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker())
	f.must("tenant", "create", "shop", "--grant", "host_access")
	f.must("pool", "create", "shop-hosts", "--tenant", "shop")
	// The first line is for hosts with the program, the second for others.
	first, _, _ := strings.Cut(f.must("agent", "token", "create", "--pool", "shop-hosts", "--tag", "kept=yes").stdout, "\n")
	line := strings.Fields(first)
	if len(line) != 6 || line[0] != "slipway" || line[1] != "agent" || line[2] != "join" || line[4] != "--token" {
		t.Fatalf("the line is %q", line)
	}
	dir := f.path("h1")
	f.must(append(line[1:], "--data", dir)...)
	f.do(append(line[1:], "--data", f.path("h2"))...).ends(t, 6, "used up")
	h1 := f.host("h1", dir, true)
	if out := f.must("pool", "ls").stdout; !strings.Contains(out, "tenant shop alone") {
		t.Errorf("pools:\n%s", out)
	}

	ada := f.newToken("--user", "ada", "--tenant", "shop")
	kept := f.oneStep("kept", `run: echo from $SLIPWAY_STEP, tags: { kept: "yes" }`)
	f.with(ada.Secret, "run", "-f", kept, "--wait").ends(t, 0)
	waiting := f.submit(`{ timeout: 5m, defaults: { executor: process }, steps: [{ id: s, run: "true", tags: { kept: "yes" } }] }`)
	f.eventually("another tenant's step says why it waits", func() bool {
		w := f.show(waiting.ID).step(t, "s").WaitReason
		return w != nil && w.Code == "no_agent_of_tenant"
	})
	f.must("runs", "cancel", waiting.ID)

	f.must("agent", "remove", "h1", "-m", "sold")
	if code := h1.over(); code == 0 {
		t.Error("a removed agent ends as if all were well")
	}
	h1.says("was removed")
	if f.named("h1") != nil {
		t.Error("a removed agent is listed")
	}
	f.must("pool", "rm", "shop-hosts")
	if _, err := os.Stat(filepath.Join(dir, "kit.json")); err != nil {
		t.Errorf("the kit: %v", err)
	}
}
