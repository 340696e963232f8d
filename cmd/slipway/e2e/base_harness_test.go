//go:build e2e

// Package e2e drives the real binary: a whole fleet in a process of its own,
// its command line, real containers and processes, real S3.
//
//	f := startFleet(t)                      a fleet in a folder of its own
//	r := f.run(yaml)                        submit, wait until it is final
//	f.do("runs", "show", r.ID)              any verb: stdout, stderr, exit code
//	f.kill(); f.restart()                   kill -9, and the same fleet again
package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/base/launch"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

// patience is how long an event may take on a slow machine.
const patience = 90 * time.Second

// binary returns the slipway under test: SLIPWAY_BIN, or one built now.
var binary = sync.OnceValues(func() (string, error) {
	if bin := os.Getenv("SLIPWAY_BIN"); bin != "" {
		return filepath.Abs(bin)
	}
	dir, err := os.MkdirTemp("", "slipway-e2e-bin-")
	if err != nil {
		return "", err
	}
	atEnd(func() { _ = os.RemoveAll(dir) })
	bin := filepath.Join(dir, "slipway")
	return bin, goBuild(bin, "github.com/slipway-ci/slipway/cmd/slipway")
})

// goBuild builds a static program, of packages that make build has compiled already.
func goBuild(out, pkg string, flags ...string) error {
	cmd := exec.Command("go", append(append([]string{"build", "-ldflags", "-s -w", "-o", out}, flags...), pkg)...)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if text, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("cannot build %s: %w\n%s", pkg, err, text)
	}
	return nil
}

// ends is what TestMain does last.
var ends struct {
	mu  sync.Mutex
	all []func()
}

// atEnd runs f when all tests are over.
func atEnd(f func()) {
	ends.mu.Lock()
	defer ends.mu.Unlock()
	ends.all = append(ends.all, f)
}

func TestMain(m *testing.M) {
	code := m.Run()
	for _, f := range ends.all {
		f()
	}
	os.Exit(code)
}

// fleet is a `slipway dev` of its own.
type fleet struct {
	imageOrigin string // the address of the registry that offerImages has started

	t     testing.TB
	bin   string
	home  string // of everything; short, since sockets may lie below it
	flags []string
	env   []string            // of the fleet beside the usual
	other *objectstore.Config // the bucket, unless it is the embedded one
	// unprivileged says that the fleet and its readerShell run as an ordinary user.
	unprivileged bool

	// What the announcement says.
	URL        string `json:"url"`
	TokenFile  string `json:"token_file"`
	S3Endpoint string `json:"s3_endpoint"`
	Bucket     string `json:"bucket"`
	Registry   string `json:"registry"`
	DataDir    string `json:"data_dir"`
	Node       string `json:"node"`
	Gossip     string `json:"gossip"`
	PID        int    `json:"pid"`

	cluster string
	token   string

	proc   *launch.Process
	starts int
}

// option changes a fleet before it starts.
type option func(f *fleet)

// withFlags adds flags of `slipway dev`.
func withFlags(flags ...string) option {
	return func(f *fleet) { f.flags = append(f.flags, flags...) }
}

// withEnv adds variables to the fleet's environment.
func withEnv(vars ...string) option {
	return func(f *fleet) { f.env = append(f.env, vars...) }
}

// storeOf, where it is set, gives each fleet a bucket in place of the embedded one.
var storeOf func(t testing.TB) objectstore.Config

// onStore has the fleet use a bucket of somebody else's.
func onStore(b objectstore.Config) option {
	return func(f *fleet) {
		f.other = &b
		withFlags("--s3-endpoint", b.Endpoint, "--s3-bucket", b.Bucket)(f)
		withEnv("AWS_ACCESS_KEY_ID="+b.AccessKey, "AWS_SECRET_ACCESS_KEY="+b.SecretKey, "AWS_REGION="+b.Region)(f)
	}
}

// startFleet starts a fleet and waits until it is ready. The end of the test
// kills it and removes all that is left of it.
func startFleet(t testing.TB, opts ...option) *fleet {
	t.Helper()
	bin, err := binary()
	if err != nil {
		t.Fatal(err)
	}
	home, err := os.MkdirTemp("/tmp", "swe")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(home, 0o755); err != nil { // users of containers pass through it
		t.Fatal(err)
	}
	f := &fleet{t: t, bin: bin, home: home}
	if storeOf != nil {
		onStore(storeOf(t))(f)
	}
	for _, o := range opts {
		o(f)
	}
	if os.Getenv("SLIPWAY_TEST_AS") == "user" && !f.unprivileged {
		withoutRoot(f)
	}
	t.Cleanup(f.cleanup)
	f.start()
	return f
}

// path names something below the fleet's home.
func (f *fleet) path(name string) string { return filepath.Join(f.home, name) }

// environ is the environment of the fleet and of its clients.
func (f *fleet) environ(more ...string) []string {
	env := []string{
		"HOME=" + f.home, "XDG_STATE_HOME=" + f.path("state"), "XDG_CONFIG_HOME=" + f.path("config"),
		"GIT_AUTHOR_NAME=e2e", "GIT_AUTHOR_EMAIL=e2e@example.com", "GIT_COMMITTER_NAME=e2e", "GIT_COMMITTER_EMAIL=e2e@example.com",
	}
	for _, kv := range os.Environ() {
		switch name, _, _ := strings.Cut(kv, "="); name {
		case "PATH", "TMPDIR", "LANG", "GORACE", "XDG_RUNTIME_DIR", "DOCKER_HOST", "GOPROXY", "GOFLAGS", "GONOSUMDB", "GOSUMDB":
			env = append(env, kv)
		}
	}
	return append(env, more...)
}

func (f *fleet) start() {
	f.t.Helper()
	f.starts++
	cmd := exec.Command(f.bin, append([]string{"dev", "--data", f.path("data"), "--listen", "127.0.0.1:0", "-o", "json"}, f.flags...)...)
	cmd.Env, cmd.Dir = f.environ(f.env...), f.home
	f.proc = startProcess(f.t, cmd, f.path("dev.log"))
	if err := f.proc.Ready(patience, f); err != nil {
		f.t.Fatal(err)
	}
	token, err := os.ReadFile(f.TokenFile)
	if err != nil {
		f.t.Fatalf("the token: %v", err)
	}
	f.token = strings.TrimSpace(string(token))
	var info struct{ Cluster string }
	f.must("whoami", "-o", "json").decode(f.t, &info)
	f.cluster = info.Cluster
}

// startProcess starts a server that logs to a file. A panic in that log fails the test.
func startProcess(t testing.TB, cmd *exec.Cmd, log string) *launch.Process {
	t.Helper()
	p, err := launch.Start(cmd, log)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := p.Crash(); err != nil {
			t.Error(err)
		}
	})
	return p
}

// stopProcess signals a server, waits for it and returns its exit code.
func stopProcess(t testing.TB, p *launch.Process, sig syscall.Signal) int {
	t.Helper()
	if p == nil {
		return -1
	}
	code, err := p.Stop(sig, patience)
	if err != nil {
		t.Error(err)
	}
	return code
}

func (f *fleet) ended() bool { return f.proc != nil && f.proc.Exited() }

// end sends a signal and waits for the end; the exit code.
func (f *fleet) end(sig syscall.Signal) int { f.t.Helper(); return stopProcess(f.t, f.proc, sig) }

// kill is kill -9 of the fleet's process; steps run on.
func (f *fleet) kill() { f.t.Helper(); f.end(syscall.SIGKILL) }

// stop is Ctrl-C: the fleet cancels its steps and ends. It returns the exit code.
func (f *fleet) stop() int { f.t.Helper(); return f.end(syscall.SIGINT) }

// terminate is SIGTERM: the fleet ends within seconds and its steps run on.
func (f *fleet) terminate() int { f.t.Helper(); return f.end(syscall.SIGTERM) }

// restart starts the fleet again over the same data, killing it if it lives.
func (f *fleet) restart() {
	f.t.Helper()
	if !f.ended() {
		f.kill()
	}
	f.start()
}

// devLog is what the fleet logged, its end at least.
func (f *fleet) devLog() string {
	return "--- log of the fleet\n" + launch.Tail(f.path("dev.log"), 20_000)
}

func (f *fleet) cleanup() {
	if f.t.Failed() {
		f.t.Log(f.devLog())
	}
	f.kill()
	f.sweep()
	f.sweepPrivateEngines()
	if os.Getenv("SLIPWAY_E2E_KEEP") == "1" && f.t.Failed() {
		f.t.Logf("kept: %s", f.home)
		return
	}
	if err := os.RemoveAll(f.home); err != nil {
		f.t.Errorf("the fleet's folder cannot be removed: %v", err)
	}
}

// result is how a command of the client ended.
type result struct {
	args           []string
	stdout, stderr string
	code           int
}

func (r result) String() string {
	return fmt.Sprintf("slipway %s: exit code %d\n--- stdout\n%s--- stderr\n%s", strings.Join(r.args, " "), r.code, r.stdout, r.stderr)
}

// decode reads the JSON on standard output.
func (r result) decode(t testing.TB, v any) {
	t.Helper()
	if err := json.Unmarshal([]byte(r.stdout), v); err != nil {
		t.Fatalf("cannot read the JSON: %v\n%s", err, r)
	}
}

// command is a client's command, not yet started, in a folder outside of git.
func (f *fleet) command(args ...string) *exec.Cmd {
	cmd := exec.Command(f.bin, args...)
	cmd.Env = f.environ("SLIPWAY_URL="+f.URL, "SLIPWAY_TOKEN="+f.token, "NO_COLOR=1")
	cmd.Dir = f.home
	return cmd
}

// do runs a verb to its end.
func (f *fleet) do(args ...string) result { f.t.Helper(); return f.in(f.home, args...) }

// in runs a verb in a folder.
func (f *fleet) in(dir string, args ...string) result {
	f.t.Helper()
	cmd := f.command(args...)
	cmd.Dir = dir
	return f.finish(cmd)
}

// finish runs a command of command.
func (f *fleet) finish(cmd *exec.Cmd) result {
	f.t.Helper()
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.Run()
	_, isExit := errors.AsType[*exec.ExitError](err)
	if err != nil && !isExit {
		f.t.Fatalf("cannot run slipway %v: %v", cmd.Args[1:], err)
	}
	return result{args: cmd.Args[1:], stdout: stdout.String(), stderr: stderr.String(), code: cmd.ProcessState.ExitCode()}
}

// must is do that must end with 0.
func (f *fleet) must(args ...string) result {
	f.t.Helper()
	r := f.do(args...)
	if r.code != 0 {
		f.t.Fatalf("%s\n%s", r, f.devLog())
	}
	return r
}

// eventually is poll.
func (f *fleet) eventually(what string, ok func() bool) {
	f.t.Helper()
	poll(f.t, what, ok)
}

// changes returns a cheap filter for a poll that checks the CLI's output. It is true when an API response
// differs from the previous one or fails, and every few seconds in case the CLI's own call failed.
func (f *fleet) changes(method string, request any) func() bool {
	var previous json.RawMessage
	var passed time.Time
	return func() bool {
		var response json.RawMessage
		err := f.api().call(method, request, &response)
		if err == nil && bytes.Equal(response, previous) && time.Since(passed) < 3*time.Second {
			return false
		}
		previous = response
		passed = time.Now()
		return true
	}
}

// poll waits until ok returns true.
func poll(t testing.TB, what string, ok func() bool) {
	t.Helper()
	testkit.Within(t, patience, what, ok)
}

// store opens the fleet's bucket with the fleet's own credentials.
func (f *fleet) store() *objectstore.S3 {
	f.t.Helper()
	cfg := f.other
	if cfg == nil {
		cfg = f.embedded()
	}
	b, err := objectstore.Open(context.Background(), *cfg)
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(b.Close)
	return b
}

func (f *fleet) embedded() *objectstore.Config {
	f.t.Helper()
	var secret struct {
		Access string `json:"s3_access_key"`
		Secret string `json:"s3_secret_key"`
	}
	raw, err := os.ReadFile(filepath.Join(f.DataDir, "secrets.json"))
	if err == nil {
		err = json.Unmarshal(raw, &secret)
	}
	if err != nil {
		f.t.Fatalf("the fleet's secrets: %v", err)
	}
	return &objectstore.Config{Endpoint: f.S3Endpoint, Bucket: f.Bucket, AccessKey: secret.Access, SecretKey: secret.Secret, PathStyle: true}
}
