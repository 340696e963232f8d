// Package giteatest runs a real Gitea on loopback for a test. The script .ci/install/forges
// installs the binary.
package giteatest

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/shared/base/freeport"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

// Password is the password of every account.
const Password = "correct-horse-battery"

// SiteAdmin is the account that administers the server.
const SiteAdmin = "site-admin"

// unprivileged is the uid and gid of "nobody". Gitea refuses to run as root.
const unprivileged = 65534

// Server is a running Gitea with the accounts that forgetest.Host describes.
type Server struct {
	// URL is the address of the web interface.
	URL string
	// SSHPort is the port of the built-in SSH server, if Options.SSH is set.
	SSHPort int

	dir    string
	tokens map[string]string
}

// Options change the configuration of a Server.
type Options struct {
	// PageSize caps all API lists, so that few objects fill several pages.
	PageSize int
	// SSH starts the built-in SSH server.
	SSH bool
	// ActionsAt enables Gitea Actions, and serves at this IP address, which runners in containers must reach.
	ActionsAt string
}

const config = `RUN_MODE = prod
[server]
HTTP_ADDR = %[5]s
HTTP_PORT = %[1]d
ROOT_URL = http://%[5]s:%[1]d/
LOCAL_ROOT_URL = http://%[5]s:%[1]d/
OFFLINE_MODE = true
DISABLE_SSH = %[2]t
START_SSH_SERVER = true
BUILTIN_SSH_SERVER_USER = git
SSH_LISTEN_HOST = 127.0.0.1
SSH_PORT = %[3]d
[database]
DB_TYPE = sqlite3
SQLITE_JOURNAL_MODE = WAL
SQLITE_TIMEOUT = 20000
[security]
INSTALL_LOCK = true
PASSWORD_HASH_ALGO = pbkdf2_v1
[repository]
DEFAULT_BRANCH = main
[api]
MAX_RESPONSE_ITEMS = %[4]d
DEFAULT_GIT_TREES_PER_PAGE = %[4]d
[webhook]
ALLOWED_HOST_LIST = loopback
DELIVER_TIMEOUT = 15
[queue]
TYPE = channel
[indexer]
ISSUE_INDEXER_TYPE = db
[oauth2]
JWT_SIGNING_ALGORITHM = ES256
%[6]s
[cron.update_checker]
ENABLED = false
[log]
LEVEL = Warn
`

// Start starts a server, and stops it when the test ends.
func Start(t testing.TB, opts Options) *Server {
	t.Helper()
	needs.Program(t, "git")
	binary, err := exec.LookPath("gitea")
	if err != nil {
		binary = needs.Cached(t, "gitea-1.25.5/bin/gitea", ".ci/install/forges")
	}
	// Not t.TempDir: an unprivileged user cannot enter its parent.
	dir, err := os.MkdirTemp("", "giteatest")
	must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	port := freePort(t)
	ip, actions := "127.0.0.1", "[actions]\nENABLED = false"
	if opts.ActionsAt != "" {
		ip, actions = opts.ActionsAt, actionsConfig
	}
	s := &Server{URL: fmt.Sprintf("http://%s:%d", ip, port), SSHPort: freePort(t), dir: dir, tokens: map[string]string{}}
	if opts.PageSize == 0 {
		opts.PageSize = 50
	}
	ini := filepath.Join(dir, "app.ini")
	must(t, os.WriteFile(ini, fmt.Appendf(nil, config, port, !opts.SSH, s.SSHPort, opts.PageSize, ip, actions), 0o600))
	if os.Geteuid() == 0 {
		must(t, os.Chown(dir, unprivileged, unprivileged))
		must(t, os.Chown(ini, unprivileged, unprivileged))
	}
	must(t, install(binary, filepath.Join(dir, "gitea")))
	s.serve(t)
	out, err := s.command("admin", "user", "create", "--admin", "--username", SiteAdmin, "--password", Password,
		"--email", SiteAdmin+"@example.com", "--must-change-password=false").CombinedOutput()
	if err != nil {
		t.Fatalf("create Gitea's administrator: %v\n%s", err, out)
	}
	for _, login := range []string{forgetest.BotLogin, forgetest.Owner, forgetest.Writer, forgetest.Reader, forgetest.Outsider} {
		s.Call(t, SiteAdmin, "POST /admin/users", object{"username": login, "password": Password, "email": login + "@example.com", "must_change_password": false}, nil)
		// These are the scopes that docs/ci/forges.md#gitea asks for.
		var token struct{ SHA1 string }
		s.Call(t, login, "POST /users/"+login+"/tokens", object{"name": "test", "scopes": []string{"write:repository", "write:issue", "read:user", "read:organization"}}, &token)
		s.tokens[login] = token.SHA1
	}
	return s
}

func (s *Server) command(args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(s.dir, "gitea"), append(args, "--work-path", s.dir, "--config", filepath.Join(s.dir, "app.ini"))...)
	cmd.Dir = s.dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + s.dir, "USER=gitea"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if os.Geteuid() == 0 {
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: unprivileged, Gid: unprivileged}
	}
	return cmd
}

// serve starts the web server and waits until it answers.
func (s *Server) serve(t testing.TB) {
	t.Helper()
	log, err := os.Create(filepath.Join(s.dir, "web.log"))
	must(t, err)
	defer log.Close()
	// Pdeathsig fires when the thread that forked exits, and an S3 server in the same
	// process ends threads. Holding this one keeps it alive until Gitea has stopped.
	runtime.LockOSThread()
	t.Cleanup(runtime.UnlockOSThread)
	cmd := s.command("web")
	cmd.Stdout, cmd.Stderr = log, log
	must(t, cmd.Start())
	t.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // with its git processes
		_ = cmd.Wait()
		if text, _ := os.ReadFile(log.Name()); t.Failed() {
			t.Logf("end of Gitea's log:\n%s", text[max(0, len(text)-4000):])
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for tick := time.Tick(50 * time.Millisecond); ; {
		if resp, err := http.Get(s.URL + "/api/v1/version"); err == nil {
			resp.Body.Close()
			return
		}
		if stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", cmd.Process.Pid)); strings.Contains(string(stat), ") Z ") {
			t.Fatal("Gitea exited during startup")
		}
		select {
		case <-tick:
		case <-ctx.Done():
			t.Fatal("Gitea did not start")
		}
	}
}

// install puts the binary where the unprivileged user can run it.
func install(binary, target string) error {
	binary, err := filepath.EvalSymlinks(binary)
	if err != nil || os.Link(binary, target) == nil {
		return err
	}
	from, err := os.Open(binary)
	if err != nil {
		return err
	}
	defer from.Close()
	// A child that another test forks meanwhile would inherit the open file, and
	// running the copy would fail with "text file busy".
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	to, err := os.OpenFile(target, os.O_CREATE|os.O_WRONLY, 0o755)
	if err != nil {
		return err
	}
	defer to.Close()
	_, err = io.Copy(to, from)
	return err
}

func freePort(t testing.TB) int {
	t.Helper()
	addresses, err := freeport.Reserve(1)
	must(t, err)
	return int(netip.MustParseAddrPort(addresses[0]).Port())
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
