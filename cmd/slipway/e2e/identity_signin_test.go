//go:build e2e

package e2e

import (
	"bufio"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/gitea/giteatest"
	"github.com/slipway-ci/slipway/coordinator/identity/login/logintest"
	"github.com/slipway-ci/slipway/shared/fleet/join"
)

// person is a user with a browser, and a CLI that has no token until login.
type person struct {
	*logintest.Browser
	t         *testing.T
	bin, home string
	server    string
}

func newPerson(t *testing.T, bin, server string) *person {
	return &person{Browser: logintest.NewBrowser(t), t: t, bin: bin, home: t.TempDir(), server: server}
}

func (p *person) command(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(p.t.Context(), p.bin, args...)
	cmd.Dir, cmd.Env = p.home, []string{"HOME=" + p.home, "NO_COLOR=1", "PATH=" + os.Getenv("PATH")}
	return cmd
}

// slipway runs a command with a secret on its standard input, and expects an exit
// code and some text in the output.
func (p *person) slipway(code int, text string, args ...string) string {
	p.t.Helper()
	cmd := p.command(args...)
	cmd.Stdin = strings.NewReader("the secret value")
	out, _ := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), text) {
		p.t.Fatalf("slipway %s: exit code %d, want %d and %q\n%s", strings.Join(args, " "), cmd.ProcessState.ExitCode(), code, text, out)
	}
	return string(out)
}

// rpc calls the API with the browser's cookie.
func (p *person) rpc(status int, text, method, body string) {
	p.t.Helper()
	if page := p.Call(p.server, method, body); page.Status != status || !strings.Contains(page.Body, text) {
		p.t.Fatalf("%s: %d %s, want %d and %q", method, page.Status, page.Body, status, text)
	}
}

// login runs `slipway login` as in a remote shell, and approves its code in the browser.
func (p *person) login() {
	p.t.Helper()
	cmd := p.command("login", p.server, "--no-browser")
	stderr, err := cmd.StderrPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		p.t.Fatal(err)
	}
	lines := bufio.NewReader(stderr)
	first, _ := lines.ReadString('\n')
	_, code, _ := strings.Cut(strings.TrimSpace(first), "/device?code=")
	p.rpc(http.StatusOK, "", "SessionService/ApproveLogin", `{"code":"`+code+`"}`)
	rest, _ := io.ReadAll(lines)
	if err := cmd.Wait(); err != nil {
		p.t.Fatalf("slipway login: %v\n%s%s", err, first, rest)
	}
}

func (p *person) file(name, content string) string {
	p.t.Helper()
	path := filepath.Join(p.home, name)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		p.t.Fatal(err)
	}
	return path
}

// setProvider runs `slipway provider set` through an administrator's command.
func setProvider(t *testing.T, cmd *exec.Cmd, p logintest.Provider) {
	t.Helper()
	cmd.Args = append(cmd.Args, "--issuer", p.Issuer, "--client-id", p.ClientID)
	cmd.Stdin = strings.NewReader(p.ClientSecret + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", cmd.Args, err, out)
	}
}

// The exit codes of refusals.
const (
	exitNotFound = 5
	exitRefused  = 6
)

// A team signs in through Gitea and goes from nothing to a passed run on its own
// agent. The administrator only sets up the provider, the forge and the template.
func TestE2ESignInSelfService(t *testing.T) {
	t.Parallel()
	f, gitea := startFleet(t, noDocker()), giteatest.Start(t, giteatest.Options{})
	gitea.Call(t, forgetest.Owner, "POST /orgs", map[string]any{"username": "acme"}, nil)
	setProvider(t, f.command("provider", "set", "gitea", "--forge"), logintest.RegisterWithGitea(t, gitea, f.URL+"/auth/callback/gitea"))
	f.must("tenant", "template", "--group", "acme:owners", "--max-running", "1", "--own-agents")
	others := f.passes(`{ timeout: 5m, steps: [{ id: s, executor: process, run: "true" }] }`)

	lead, mate := newPerson(t, f.bin, f.URL), newPerson(t, f.bin, f.URL)
	if page := lead.SignInGitea(f.URL+"/auth/login/gitea?next=/tenants/shop", forgetest.Owner); page.URL.String() != f.URL+"/tenants/shop" {
		t.Fatalf("the sign-in ended at %s\n%s", page.URL, page.Body)
	}
	mate.SignInGitea(f.URL+"/auth/login/gitea", forgetest.Reader)
	lead.rpc(http.StatusOK, `"accounts":[{"url":"`+gitea.URL+`","login":"owner"`, "SessionService/GetCurrentUser", `{}`)
	lead.login()
	mate.login()
	mate.slipway(exitRefused, "no group that may create tenants", "tenant", "create", "shop")
	lead.slipway(0, "slipway tenant create", "whoami")
	lead.slipway(0, "you as its admin", "tenant", "create", "shop")
	lead.slipway(0, "", "secret", "set", "api-key")
	lead.slipway(0, "", "member", "add", forgetest.Reader, "--role", "viewer")
	f.must("forge", "add", "gitea", "--url", gitea.URL, "--token-file", lead.file("bot-token", gitea.Config().Token))
	repo := gitea.URL + "/" + gitea.CreateRepo(t, "shop")
	lead.slipway(0, "to tenant shop", "repo", "link", repo, "--token-file", lead.file("token", gitea.Token(forgetest.Owner)))
	lead.slipway(exitNotFound, "no run", "runs", "show", others.ID)
	lead.slipway(exitRefused, "", "tenant", "quota", "shop", "--max-running", "100")

	token := regexp.MustCompile(`SWJ1\.\S+`).FindString(lead.slipway(0, "", "agent", "token", "create"))
	dir := f.path("own")
	lead.slipway(0, "", "agent", "join", f.Node, "--token", token, "--data", dir)
	kit, err := join.Load(filepath.Join(dir, "kit.json"))
	if err != nil {
		t.Fatal(err)
	}
	if shared := f.kit(f.path("shared")); kit.Store.AccessKey+kit.Store.SecretKey != "" || string(kit.GossipKey) == string(shared.GossipKey) || kit.Pool.Tenant != "shop" {
		t.Errorf("a tenant's agent received the cluster's keys: pool %+v, access key %q", kit.Pool, kit.Store.AccessKey)
	}
	// The embedded store has one user, so the host's own credentials are those.
	store := f.embedded()
	f.host("own", dir, true, "AWS_ACCESS_KEY_ID="+store.AccessKey, "AWS_SECRET_ACCESS_KEY="+store.SecretKey, "AWS_EC2_METADATA_DISABLED=true")

	release := filepath.Join(f.DataDir, "agent", "release") // see touch
	workflow := lead.file("two.yaml", `
timeout: 5m
defaults: { executor: process }
steps:
  - { id: a, secrets: { KEY: api-key }, run: 'test -n "$KEY"; until test -e `+release+`; do sleep 0.1; done' }
  - { id: b, needs: [], run: 'until test -e `+release+`; do sleep 0.1; done' }
`)
	run := regexp.MustCompile(`01[0-9a-z]{24}`).FindString(lead.slipway(0, "", "run", "-f", workflow, "-o", "name"))
	f.eventually("a step waits for the quota", func() bool {
		why := f.do("step", "why", run+"/a").stdout + f.do("step", "why", run+"/b").stdout
		return strings.Contains(why, "tenant shop has reached its quota of running steps")
	})
	mate.slipway(0, run, "runs", "show", run)
	mate.slipway(exitRefused, "needs the role member", "runs", "cancel", run)
	f.touch("release")
	f.wait(run).ends(t, 0, "a=passed b=passed")
	lead.slipway(0, "user:owner", "audit", "ls")

	f.must("user", "rm", forgetest.Owner, "--yes")
	lead.rpc(http.StatusUnauthorized, "sign in again", "SessionService/GetCurrentUser", `{}`)
	lead.slipway(exitRefused, "slipway login", "runs", "ls")
	if page := lead.SignInGitea(f.URL+"/auth/login/gitea", forgetest.Owner); page.URL.Query().Get("error") != "removed" {
		t.Errorf("a removed user's sign-in ended at %s", page.URL)
	}
	mate.slipway(0, "signed out", "logout")
	mate.slipway(exitRefused, "", "whoami", "--url", f.URL)
	mate.slipway(0, `"current": false`, "context", "ls", "-o", "json")
}

// `slipway dev` prints a link that needs no provider, and a GitHub team maps to a role.
func TestE2ESignInLinkAndGitHub(t *testing.T) {
	t.Parallel()
	f, github := startFleet(t, noDocker()), logintest.StartGitHub(t)
	var printed struct {
		Link string `json:"sign_in_url"`
	}
	if err := f.proc.Ready(patience, &printed); err != nil {
		t.Fatal(err)
	}
	if saved, err := os.ReadFile(f.path("state/slipway/dev.json")); err != nil || strings.Contains(string(saved), "code=") {
		t.Errorf("dev.json: %s, %v", saved, err)
	}
	admin, octo := newPerson(t, f.bin, f.URL), newPerson(t, f.bin, f.URL)
	admin.Open(printed.Link)
	admin.rpc(http.StatusOK, `"cluster_role":"admin"`, "SessionService/GetCurrentUser", `{}`)
	if page := octo.Open(printed.Link); page.URL.Query().Get("error") != "link_invalid" {
		t.Errorf("a used link leads to %s", page.URL)
	}

	setProvider(t, f.command("provider", "set", "github", "--kind", "github", "--allow-group", "acme"), github.Provider)
	admin.rpc(http.StatusOK, "github:acme/builds", "MemberService/SetRoleBinding", `{"tenant":"default","group":"Acme/builds"}`)
	github.SignInAs(logintest.GitHubUser{ID: 1, Login: "octo", Orgs: []string{"Acme"}, Teams: []string{"Acme/builds"}})
	octo.Open(f.URL + "/auth/login/github")
	octo.login()
	octo.slipway(0, "member in default", "whoami")
	if page := octo.Do(http.MethodPost, f.URL+"/slipway.v1.SessionService/SignOut", `{}`, "Content-Type", "application/json", "Sec-Fetch-Site", "same-site"); page.Status != http.StatusForbidden {
		t.Errorf("a call from another origin: %d %s", page.Status, page.Body)
	}
	octo.rpc(http.StatusOK, "", "SessionService/SignOut", `{}`)
	octo.rpc(http.StatusUnauthorized, "", "RunService/ListRuns", `{}`)
}

// The provider gets a new address. Its user keeps her name and token, and a removed user stays out.
func TestE2ESignInProviderMoves(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker())
	callback := f.URL + "/auth/callback/sso"
	setProvider(t, f.command("provider", "set", "sso"), logintest.StartOIDC(t, callback))
	f.must("member", "add", "--group", "builders", "--tenant", "default")
	ann := newPerson(t, f.bin, f.URL)
	ann.SignInOIDC(f.URL+"/auth/login/sso", "ann", "builders")
	ann.login()
	newPerson(t, f.bin, f.URL).SignInOIDC(f.URL+"/auth/login/sso", "bob", "builders")
	f.must("user", "rm", "bob", "--yes")

	moved := logintest.StartOIDC(t, callback)
	set := f.command("provider", "set", "sso", "--issuer", moved.Issuer, "--client-id", moved.ClientID)
	set.Stdin = strings.NewReader(moved.ClientSecret + "\n")
	out, err := set.CombinedOutput()
	if err == nil || !strings.Contains(string(out), "--existing-users same") {
		t.Fatalf("a new issuer without a decision: %v, %s", err, out)
	}
	setProvider(t, f.command("provider", "set", "sso", "--existing-users", "same"), moved)

	ann.slipway(0, "member in default", "whoami")
	again, bob := newPerson(t, f.bin, f.URL), newPerson(t, f.bin, f.URL)
	again.SignInOIDC(f.URL+"/auth/login/sso", "ann", "builders")
	again.rpc(http.StatusOK, `"name":"ann"`, "SessionService/GetCurrentUser", `{}`)
	bob.SignInOIDC(f.URL+"/auth/login/sso", "bob", "builders")
	bob.rpc(http.StatusUnauthorized, "", "SessionService/GetCurrentUser", `{}`)
	if audit := f.must("audit", "ls", "-o", "json").stdout; !strings.Contains(audit, "users moved from") {
		t.Errorf("the audit log lacks the move: %s", audit)
	}
}

// Sessions, and a sign-in in progress, survive the loss of the leader. A restore
// does not bring a removed user back.
func TestE2ESignInSurvivesLeaderChange(t *testing.T) {
	t.Parallel()
	c := newCouncil(t)
	for _, zone := range []string{"z1", "z2", "z3"} {
		c.add(zone, 3)
	}
	var callbacks []string
	for _, s := range c.seats {
		s.ready()
		callbacks = append(callbacks, s.URL+"/auth/callback/sso")
	}
	_, leader := c.agreed(c.seats, 3, 3)
	rest := without(c.seats, leader)
	server := rest[0].URL
	set := exec.Command(c.bin, "provider", "set", "sso")
	set.Env = c.environ(server)
	setProvider(t, set, logintest.StartOIDC(t, callbacks...))
	c.must(server, "member", "add", "--group", "builders", "--tenant", "default")

	ann, bob := newPerson(t, c.bin, server), newPerson(t, c.bin, server)
	ann.SignInOIDC(leader.URL+"/auth/login/sso", "ann", "builders")
	c.must(server, "user", "ls") // this member has now applied the sign-in
	ann.login()
	form := bob.Open(server + "/auth/login/sso")

	leader.end(syscall.SIGKILL)
	c.agreed(rest, 3, 2)
	bob.Submit(form.URL.String(), map[string][]string{"login": {"bob"}, "groups": {"builders"}})
	for _, p := range []*person{ann, bob} {
		p.rpc(http.StatusOK, `{"tenant":"default","role":"member"}`, "SessionService/GetCurrentUser", `{}`)
		p.rpc(http.StatusOK, "swp_", "PersonalTokenService/CreatePersonalToken", `{"name":"n"}`)
	}
	ann.slipway(0, "member in default", "whoami")

	saved := filepath.Join(c.home, "saved")
	c.must(server, "cluster", "snapshot", "save", saved)
	c.must(server, "user", "rm", "ann", "--yes")
	c.must(server, "cluster", "snapshot", "restore", saved, "--yes")
	c.eventually("the restore has reached the member", func() bool { return c.status(rest[0]).Epoch == "2" })
	ann.rpc(http.StatusUnauthorized, "", "SessionService/GetCurrentUser", `{}`)
	ann.slipway(exitRefused, "", "whoami")
	bob.rpc(http.StatusOK, `"name":"bob"`, "SessionService/GetCurrentUser", `{}`)
}
