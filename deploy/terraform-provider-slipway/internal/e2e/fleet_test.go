//go:build e2e

// Package e2e runs the provider under OpenTofu against real clusters on loopback. `make provider-test` starts it.
package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/cgi"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/freeport"
)

// fleet is a cluster with the guide's prerequisites: a sign-in provider, a driver and two repositories.
type fleet struct {
	t            *testing.T
	dir          string
	token        string
	urls         []string
	extraEnv     []string
	coordinators []*exec.Cmd
	// outside is a server that plays the git host, the OIDC issuer, and a registry without images.
	outside *httptest.Server
}

func startFleet(t *testing.T, coordinators int, env ...string) *fleet {
	// The path of t.TempDir is too long for the agents' sockets.
	dir, err := os.MkdirTemp("", "tf")
	must(t, err)
	f := &fleet{t: t, dir: dir, extraEnv: env}
	t.Cleanup(f.cleanUp)

	bucket := "127.0.0.1:" + strconv.Itoa(freePorts(t))
	f.start("s3", "s3dev", "--data", "s3", "--listen", bucket)
	eventually(t, "the bucket starts", func() bool { return readFile(t, filepath.Join(dir, "s3.log")) != "" })
	port := f.addCoordinator("--bucket", "http://"+bucket+"/slipway")
	eventually(t, "the cluster has a leader", func() bool {
		out, err := f.try("", "token", "create", "--user", "terraform", "--role", "admin", "--all-tenants", "--quiet")
		if err == nil {
			f.token = strings.TrimSpace(out)
		}
		return err == nil
	})
	for range coordinators - 1 {
		token := strings.TrimSpace(f.cli("cluster", "token", "create", "--quiet"))
		f.addCoordinator("--join", "127.0.0.1:"+strconv.Itoa(port+1), "--token", token)
	}
	eventually(t, "all coordinators vote", func() bool {
		out, _ := f.try("", "cluster", "status")
		return strings.Contains(out, fmt.Sprintf("%d vote", coordinators))
	})
	f.startOutside()
	f.pipe("client-secret", "provider", "set", "sso", "--issuer", f.outside.URL, "--client-id", "slipway")
	f.addRepository("shop")
	f.addRepository("blog")
	return f
}

func (f *fleet) addCoordinator(args ...string) (port int) {
	name := "c" + strconv.Itoa(len(f.coordinators))
	port = freePorts(f.t)
	f.cli(append([]string{"coordinator", "install", "--zone", name, "--dir", name, "--address", "127.0.0.1", "--port", strconv.Itoa(port)}, args...)...)
	writeFile(f.t, filepath.Join(f.dir, name, "data/scalers/local"), readFile(f.t, "testdata/driver"))
	f.coordinators = append(f.coordinators, f.start(name, "coordinator", "--config", name+"/coordinator.yaml"))
	f.urls = append(f.urls, "http://127.0.0.1:"+strconv.Itoa(port))
	return port
}

// nodeAddress returns the address at which hosts join the first coordinator.
func (f *fleet) nodeAddress() string {
	api := netip.MustParseAddrPort(strings.TrimPrefix(f.urls[0], "http://"))
	return netip.AddrPortFrom(api.Addr(), api.Port()+1).String()
}

func (f *fleet) startOutside() {
	git, err := exec.LookPath("git")
	must(f.t, err)
	mux := http.NewServeMux()
	mux.Handle("/git/", &cgi.Handler{
		Path: git, Args: []string{"http-backend"}, Root: "/git",
		Env: []string{"GIT_PROJECT_ROOT=" + filepath.Join(f.dir, "git"), "GIT_HTTP_EXPORT_ALL=1"},
	})
	mux.HandleFunc("/.well-known/openid-configuration", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"issuer":"%s","authorization_endpoint":"%[1]s/auth","token_endpoint":"%[1]s/token","jwks_uri":"%[1]s/keys"}`, "http://"+r.Host)
	})
	f.outside = httptest.NewServer(mux)
	f.t.Cleanup(f.outside.Close)
}

const workflow = `name: build
checkout: false
timeout: 5m
steps:
  - id: build
    executor: process
    secrets: { DB_URL: { name: db-url } }
    env: { REGION: "${{ vars.REGION }}" }
    run: echo "region $REGION, secret $(printf %s "$DB_URL" | sha256sum)"
`

func (f *fleet) repository(name string) string { return f.outside.URL + "/git/" + name + ".git" }

func (f *fleet) addRepository(name string) {
	dir := filepath.Join(f.dir, "git", name+".git")
	writeFile(f.t, filepath.Join(dir, ".slipway/workflow.yaml"), workflow)
	cmd := exec.Command("sh", "-ec", "git init -qb main; git add .; git -c user.name=test -c user.email=test@example.com commit -qm First")
	cmd.Dir = dir
	cmd.Env = f.env()
	out, err := cmd.CombinedOutput()
	if err != nil {
		f.t.Fatalf("%v\n%s", err, out)
	}
}

// env has nothing of the developer's own fleet, credentials or Terraform settings.
func (f *fleet) env() []string {
	env := []string{
		"PATH=" + filepath.Dir(setting(f.t, "SLIPWAY_BIN")) + ":" + os.Getenv("PATH"),
		"HOME=" + f.dir,
		"SLIPWAY_TEST_OFFLINE=1",
		"AWS_ACCESS_KEY_ID=slipway",
		"AWS_SECRET_ACCESS_KEY=local-only",
		"AWS_EC2_METADATA_DISABLED=true",
	}
	if f.token != "" {
		env = append(env, "SLIPWAY_URL="+strings.Join(f.urls, ","), "SLIPWAY_TOKEN="+f.token)
	}
	return append(env, f.extraEnv...)
}

func (f *fleet) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, setting(f.t, "SLIPWAY_BIN"), args...)
	cmd.Dir = f.dir
	cmd.Env = f.env()
	return cmd
}

// start runs a server until the end of the test.
func (f *fleet) start(name string, args ...string) *exec.Cmd {
	log, err := os.Create(filepath.Join(f.dir, name+".log"))
	must(f.t, err)
	defer log.Close()
	cmd := f.command(f.t.Context(), args...)
	cmd.Stdout = log
	cmd.Stderr = log
	must(f.t, cmd.Start())
	f.t.Cleanup(func() { _ = cmd.Wait() }) // the end of the context has killed it
	return cmd
}

// cleanUp stops the hosts that the driver has left, and deletes the fleet's files.
func (f *fleet) cleanUp() {
	files, _ := filepath.Glob(filepath.Join(f.dir, "c*/data/hosts/*/pid")) // the pattern is valid
	for _, file := range files {
		pid, err := strconv.Atoi(strings.TrimSpace(readFile(f.t, file)))
		if err == nil {
			_ = syscall.Kill(pid, syscall.SIGKILL) // it may have exited
		}
	}
	if f.t.Failed() {
		f.t.Logf("the fleet's logs are in %s", f.dir)
		return
	}
	os.RemoveAll(f.dir)
}

// try runs the CLI, and returns its standard output.
func (f *fleet) try(stdin string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(f.t.Context(), waitLimit)
	defer cancel()
	var stderr strings.Builder
	cmd := f.command(ctx, args...)
	cmd.Stdin = strings.NewReader(stdin)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("slipway %s: %w\n%s%s", strings.Join(args, " "), err, out, &stderr)
	}
	return string(out), err
}

func (f *fleet) pipe(stdin string, args ...string) string {
	f.t.Helper()
	out, err := f.try(stdin, args...)
	must(f.t, err)
	return out
}

func (f *fleet) cli(args ...string) string {
	f.t.Helper()
	return f.pipe("", args...)
}

// script runs one command for each line.
func (f *fleet) script(lines string) {
	f.t.Helper()
	for line := range strings.Lines(strings.TrimSpace(lines)) {
		f.cli(append([]string{"--yes"}, strings.Fields(line)...)...)
	}
}

// volatile are the JSON fields that differ between two objects with the same settings.
var volatile = strings.Fields(`created_at created_by set_at set_by applied_at applied_by version id history decisions hosts agents ready`)

// settings returns what the CLI shows of all that the guide's example manages.
func (f *fleet) settings() string {
	f.t.Helper()
	var all strings.Builder
	for _, command := range []string{
		"tenant ls", "tenant quota shop", "tenant quota blog", "member ls -t shop", "member ls -t blog", "repo ls -t shop", "repo ls -t blog", "pool ls",
		"pool show shop", "pool show shared", "env ls", "policy show production", "var ls -t shop", "secret ls -t shop", "actions show",
	} {
		var value any
		must(f.t, json.Unmarshal([]byte(f.cli(strings.Fields(command+" -o json")...)), &value))
		removeVolatile(value)
		text, err := json.Marshal(value)
		must(f.t, err)
		fmt.Fprintf(&all, "%s: %s\n", command, text)
	}
	return all.String()
}

func removeVolatile(value any) {
	switch value := value.(type) {
	case map[string]any:
		for _, key := range volatile {
			delete(value, key)
		}
		for _, field := range value {
			removeVolatile(field)
		}
	case []any:
		for _, element := range value {
			removeVolatile(element)
		}
	}
}

// freePorts returns the first of three consecutive free ports.
func freePorts(t *testing.T) int {
	for {
		addresses, err := freeport.Reserve(3)
		must(t, err)
		first := netip.MustParseAddrPort(addresses[0]).Port()
		if netip.MustParseAddrPort(addresses[2]).Port() == first+2 {
			return int(first)
		}
	}
}

// waitLimit only ends a test that hangs.
const waitLimit = 3 * time.Minute

func eventually(t *testing.T, what string, condition func() bool) {
	t.Helper()
	limit := time.After(waitLimit)
	for !condition() {
		select {
		case <-limit:
			t.Fatalf("timed out waiting until %s", what)
		case <-time.After(200 * time.Millisecond):
		}
	}
}
