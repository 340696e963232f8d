package git

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/forges/gitlogin"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
)

const (
	commandTimeout = 10 * time.Minute
	maxOutputSize  = 32 << 20
	maxErrorSize   = 64 << 10
)

// inherited are the variables of the coordinator that git gets. None holds a git
// login or git configuration.
var inherited = []string{"PATH", "https_proxy", "HTTPS_PROXY", "http_proxy", "no_proxy", "NO_PROXY", "GIT_PROXY_SSL_CAINFO"}

// sshCommand uses only the files of the command's directory. ssh ignores HOME, so
// each of the host's own files needs an option that turns it off.
const sshCommand = "ssh -F /dev/null -i ./key -o IdentitiesOnly=yes -o IdentityAgent=none -o PreferredAuthentications=publickey" +
	" -o UserKnownHostsFile=./known_hosts -o GlobalKnownHostsFile=/dev/null -o StrictHostKeyChecking=yes -o UpdateHostKeys=no" +
	" -o BatchMode=yes -o ConnectTimeout=20 -o ServerAliveInterval=20"

// credentialHelper reads the environment, so that the token is in no command line.
const credentialHelper = `!f() { printf 'username=%s\npassword=%s\n' "$SLIPWAY_GIT_USERNAME" "$SLIPWAY_GIT_PASSWORD"; }; f`

// local runs git on a cached repository, without network access.
func (c *client) local(ctx context.Context, gitDir string, args ...string) ([]byte, error) {
	return run(ctx, gitDir, []string{"GIT_DIR=" + gitDir, "GIT_ALLOW_PROTOCOL="}, args...)
}

// remote runs git with access to the server of a. The key and the certificates are
// in a private directory that exists while the command runs.
func (c *client) remote(ctx context.Context, a address, gitDir string, args ...string) ([]byte, error) {
	dir, err := os.MkdirTemp(c.cfg.CacheDir, scratchPrefix)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", forge.ErrUnavailable, err)
	}
	defer os.RemoveAll(dir)
	// Without GIT_DIR, git would read the configuration of a repository around dir.
	env := []string{"GIT_DIR=" + cmp.Or(gitDir, dir), "GIT_ALLOW_PROTOCOL=" + a.protocol}
	files := map[string]string{}
	var upFront []string // sends the password without waiting for a 401
	switch credentials := c.credentials(a); {
	case credentials.SSHKey != "":
		files["key"], files["known_hosts"] = credentials.SSHKey, credentials.KnownHosts
		env = append(env, "GIT_SSH_COMMAND="+sshCommand, "GIT_SSH_VARIANT=ssh")
	case credentials.Password != "":
		// The helper is bound to the server, so a redirect does not get the token.
		env = append(env, "GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=credential."+a.protocol+"://"+a.host+".helper", "GIT_CONFIG_VALUE_0="+credentialHelper,
			"SLIPWAY_GIT_USERNAME="+credentials.Username, "SLIPWAY_GIT_PASSWORD="+credentials.Password)
		settings := gitlogin.Settings(a.protocol+"://"+a.host, credentials.Username, credentials.Password)
		upFront = append(upFront, fmt.Sprint("GIT_CONFIG_COUNT=", 1+len(settings)))
		for i, s := range settings {
			upFront = append(upFront, fmt.Sprintf("GIT_CONFIG_KEY_%d=%s", 1+i, s.Key), fmt.Sprintf("GIT_CONFIG_VALUE_%d=%s", 1+i, s.Value))
		}
	}
	roots, err := hostnet.Current().Bundle()
	if err != nil {
		return nil, fmt.Errorf("%w: %w", forge.ErrUnavailable, err)
	}
	if c.cfg.CACert != "" || roots != nil {
		files["ca.pem"] = string(roots) + c.cfg.CACert
		env = append(env, "GIT_SSL_CAINFO="+filepath.Join(dir, "ca.pem"))
	}
	for name, content := range files {
		// ssh rejects a key without a final newline, or with CRLF line ends.
		content = strings.TrimSpace(strings.ReplaceAll(content, "\r\n", "\n")) + "\n"
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			return nil, fmt.Errorf("%w: %w", forge.ErrUnavailable, err)
		}
	}
	out, err := run(ctx, dir, slices.Concat(env, upFront), args...)
	if err != nil && len(upFront) > 0 && gitlogin.Declined(err.Error()) {
		return run(ctx, dir, env, args...)
	}
	return out, err
}

func run(ctx context.Context, dir string, env []string, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "git", args...)
	cmd.Dir = dir
	cmd.Env = append(env, "HOME="+dir, "LC_ALL=C", "GIT_CONFIG_NOSYSTEM=1", "GIT_CONFIG_GLOBAL=/dev/null", "GIT_TERMINAL_PROMPT=0",
		"GIT_LITERAL_PATHSPECS=1", "GIT_HTTP_LOW_SPEED_LIMIT=1", "GIT_HTTP_LOW_SPEED_TIME=60")
	for _, name := range inherited {
		if value, ok := os.LookupEnv(name); ok {
			cmd.Env = append(cmd.Env, name+"="+value)
		}
	}
	stdout, stderr := &limitedBuffer{limit: maxOutputSize}, &limitedBuffer{limit: maxErrorSize}
	cmd.Stdout, cmd.Stderr = stdout, stderr
	// A session of its own has no terminal to prompt on, and includes git's children.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	cmd.WaitDelay = 5 * time.Second
	err := cmd.Run()
	switch {
	case err != nil && ctx.Err() != nil:
		return nil, fmt.Errorf("%w: git: %w", forge.ErrUnavailable, ctx.Err())
	case errors.Is(err, exec.ErrNotFound):
		return nil, fmt.Errorf("%w: install git on the coordinator's host: %w", forge.ErrUnavailable, err)
	case err != nil:
		// merge-tree reports a conflict with exit code 1 and its output.
		return stdout.buffer.Bytes(), classify(cmp.Or(stderr.buffer.String(), err.Error()))
	case stdout.exceeded:
		return nil, fmt.Errorf("git's output is %w: the maximum is %d bytes", forge.ErrTooLarge, maxOutputSize)
	}
	return stdout.buffer.Bytes(), nil
}

// classify maps git's error text to an error of package forge. git has one exit
// code for all failures.
func classify(stderr string) error {
	text := []rune(strings.Join(strings.Fields(stderr), " "))
	has := func(phrases ...string) bool {
		for _, phrase := range phrases {
			if strings.Contains(strings.ToLower(string(text)), phrase) {
				return true
			}
		}
		return false
	}
	kind := forge.ErrUnavailable
	switch {
	case has("returned error: 429"):
		kind = &forge.RateLimitError{Until: time.Now().Add(time.Minute)}
	case has("authentication failed", "could not read username", "permission denied", "host key verification failed", "returned error: 401", "returned error: 403"):
		kind = forge.ErrDenied
	case has("' not found", "repository not found", "cannot find repository", "does not appear to be a git repository", "repository not exported", "not our ref"):
		kind = forge.ErrNotFound
	}
	return fmt.Errorf("%w: git: %s%s", kind, string(text[:min(len(text), 500)]), hostnet.Hint(stderr))
}

// limitedBuffer discards what exceeds its limit.
type limitedBuffer struct {
	buffer   bytes.Buffer
	limit    int
	exceeded bool
}

func (b *limitedBuffer) Write(p []byte) (int, error) {
	keep := min(len(p), b.limit-b.buffer.Len())
	b.buffer.Write(p[:keep])
	b.exceeded = b.exceeded || keep < len(p)
	return len(p), nil
}
