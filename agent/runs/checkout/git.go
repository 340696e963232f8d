package checkout

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/agent/identity/mask"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
)

// checkout puts exactly one commit into target and returns the mirror.
func (m *Manager) checkout(ctx context.Context, req Request, target string, logLine func(string)) (string, error) {
	if !hexID(req.Source.SHA) {
		return "", ci.Errorf(ci.Invalid, "cannot check out %q: it is not a full commit id", req.Source.SHA)
	}
	origin, err := m.openRemote(req)
	if err != nil {
		return "", err
	}
	defer func() {
		if err := origin.close(); err != nil {
			m.cfg.Log.Warn("cannot delete the SSH keys of a checkout", "error", err)
		}
	}()
	req.Source.Repo = origin.repo
	mirror, err := m.fetchInto(ctx, req, origin, target, logLine)
	if err != nil && damageSigns.MatchString(err.Error()) {
		// Also if the mirror is intact by now: another step may just have replaced it.
		err = errors.Join(m.discardIfDamaged(ctx, req, origin, logLine), m.empty(target))
		if err == nil {
			mirror, err = m.fetchInto(ctx, req, origin, target, logLine)
		}
	}
	if err != nil {
		return "", err
	}
	if req.Checkout.Submodules {
		if err := origin.submodules(ctx, req, target, origin.workTree()); err != nil {
			return "", fmt.Errorf("cannot check out the submodules of %s: %w", req.Source.Repo, err)
		}
	}
	err = fetchLargeFiles(ctx, req, origin, target)
	if err != nil {
		return "", fmt.Errorf("cannot fetch the Git LFS files of %s: %w", req.Source.Repo, err)
	}
	config, err := os.ReadFile(filepath.Join(target, ".git", "config"))
	tree := checkedOut{dir: target, config: string(config)}
	if mayLeaveSpare(req, tree.config) {
		tree.revision = revisionOf(req)
		tree.index = saveIndex(target)
	}
	m.noteTree(req.Attempt, tree)
	return mirror, err
}

// fetchInto fetches the commit into its mirror, and checks it out in target.
func (m *Manager) fetchInto(ctx context.Context, req Request, origin *remote, target string, logLine func(string)) (mirror string, err error) {
	if req.Checkout.Depth > 0 && len(packsOf(m.mirrorDir(req.Tenant, origin))) == 0 {
		mirror, err = m.checkOutShallow(ctx, req, origin, target, logLine)
		switch {
		case err == nil:
			return mirror, nil
		case errors.Is(err, errStalled) || ctx.Err() != nil:
			return "", fmt.Errorf("cannot fetch from %s: %w", req.Source.Repo, err)
		}
		// Some servers refuse shallow fetches, or commits without a branch.
		logLine(fmt.Sprintf("trying the full history, because a shallow fetch failed: %v", err))
		err = m.empty(target)
		if err != nil {
			return "", err
		}
	}
	mirror, err = m.fetch(ctx, req, origin, logLine)
	if err != nil {
		return "", err
	}
	err = m.populate(ctx, req, mirror, target)
	if err != nil {
		return "", fmt.Errorf("cannot check out %s of %s: %w", req.Source.SHA[:12], req.Source.Repo, err)
	}
	return mirror, nil
}

// workspaceConfig makes git ignore change times, because the files get the step's user as their owner. Git must still
// compare inodes, or it would miss a file that `mv` has replaced with another of the same size.
const workspaceConfig = "[core]\n\ttrustctime = false\n"

// populate makes target a repository that borrows the mirror's objects or, with a depth, a shallow clone of it.
func (m *Manager) populate(ctx context.Context, req Request, mirror, target string) error {
	err := m.initWorkspace(ctx, req, target)
	if err != nil {
		return err
	}
	if req.Checkout.Depth > 0 {
		pushed := req.Source.Branch != "" && m.git(ctx, mirror, "show-ref", "--verify", "--quiet", "refs/heads/"+req.Source.Branch) == nil
		err = m.copyCommits(ctx, req, mirror, target, pushed)
	} else {
		_, err = borrowObjects(mirror, target)
		err = errors.Join(err, m.refs(ctx, mirror, target))
	}
	if err != nil {
		return err
	}
	return m.checkOutFiles(ctx, req, target)
}

func (m *Manager) initWorkspace(ctx context.Context, req Request, target string) error {
	if err := m.git(ctx, target, "init", "--quiet", "--initial-branch=slipway", objectFormat(req.Source.SHA), "."); err != nil {
		return err
	}
	if err := m.git(ctx, target, "remote", "add", "origin", req.Source.Repo); err != nil {
		return err
	}
	return appendTo(filepath.Join(target, ".git", "config"), workspaceConfig)
}

// borrowObjects lets target read the mirror's objects, and returns the file that says so.
func borrowObjects(mirror, target string) (string, error) {
	alternates := filepath.Join(target, ".git", "objects", "info", "alternates")
	return alternates, os.WriteFile(alternates, []byte(filepath.Join(mirror, "objects")+"\n"), 0o644)
}

// checkOutFiles writes the commit's files, and names the commit as the run does.
func (m *Manager) checkOutFiles(ctx context.Context, req Request, target string) error {
	sha := req.Source.SHA
	args := []string{"-c", "advice.detachedHead=false", "-c", "checkout.workers=4", "checkout", "--quiet", "--detach"}
	hasSpare, err := m.takeSpare(ctx, req, target)
	if err != nil {
		return err
	}
	if hasSpare {
		args = append(args, "--force") // restores the files that the spare lacks
	}
	if err := m.git(ctx, target, append(args, sha)...); err != nil {
		return err
	}
	if req.Shown && req.Checkout.Depth == 0 {
		if err := m.copyHead(ctx, target, sha); err != nil {
			return err
		}
	}
	if req.Source.Branch != "" {
		// Tools that ask git for the branch need a local one. Without a start point, git reads no file.
		if err := m.git(ctx, target, "switch", "--quiet", "-C", req.Source.Branch); err != nil {
			m.cfg.Log.Debug("no local branch", "branch", req.Source.Branch, "error", err)
		} else if err := m.git(ctx, target, "branch", "--quiet", "--set-upstream-to=refs/remotes/origin/"+req.Source.Branch); err != nil {
			m.cfg.Log.Debug("no upstream branch", "branch", req.Source.Branch, "error", err)
		}
	}
	if req.Source.Tag != "" && !m.hasTag(ctx, target, req.Source.Tag, sha) { // it has not been pushed
		if err := m.git(ctx, target, "update-ref", "refs/tags/"+req.Source.Tag, sha); err != nil {
			m.cfg.Log.Debug("no local tag", "tag", req.Source.Tag, "error", err)
		}
	}
	return nil
}

// hasTag reports whether a lightweight or annotated tag points to the commit.
func (m *Manager) hasTag(ctx context.Context, target, tag, sha string) bool {
	at, err := m.gitOutput(ctx, target, "rev-parse", "--quiet", "--verify", "refs/tags/"+tag+"^{commit}")
	return err == nil && at == sha
}

// refs gives target the branches, tags and history limits of its mirror, as a clone has them.
func (m *Manager) refs(ctx context.Context, mirror, target string) error {
	limits, err := os.ReadFile(filepath.Join(mirror, "shallow"))
	if err == nil {
		err = os.WriteFile(filepath.Join(target, ".git", "shallow"), limits, 0o644)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	list, err := m.gitOutput(ctx, mirror, "for-each-ref", "--format=%(objectname) %(refname)", "refs/heads", "refs/tags")
	if err != nil || list == "" {
		return err
	}
	head, _ := os.ReadFile(filepath.Join(mirror, defaultBranchFile)) // absent if the origin names none
	if branch := string(head); strings.Contains(list+"\n", " refs/heads/"+branch+"\n") {
		if err := m.git(ctx, target, "symbolic-ref", "refs/remotes/origin/HEAD", "refs/remotes/origin/"+branch); err != nil {
			return err
		}
	}
	list = strings.ReplaceAll(list, " refs/heads/", " refs/remotes/origin/")
	return os.WriteFile(filepath.Join(target, ".git", "packed-refs"), []byte(list+"\n"), 0o644)
}

// copyHead copies the commit and its trees, without blobs, to target. `git status` and `git log -1` then work without
// the mirror, as in a `docker build` that copies the repository. `go build` fails without those commands.
func (m *Manager) copyHead(ctx context.Context, target, sha string) error {
	trees, err := m.gitOutput(ctx, target, "rev-list", "--objects", "--no-object-names", "--no-walk", "--filter=blob:none", sha)
	if err != nil {
		return err
	}
	parents, err := m.gitOutput(ctx, target, "rev-parse", sha+"^@") // git log reads them too
	if err != nil {
		return err
	}
	_, err = m.gitInput(ctx, target, strings.NewReader(strings.TrimSpace(trees+"\n"+parents)+"\n"), "pack-objects", "--quiet", filepath.Join(".git", "objects", "pack", "pack"))
	return err
}

func appendTo(name, text string) error {
	f, err := os.OpenFile(name, os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Close())
}

// lock locks the mirror for one fetch, and records that the attempt uses it.
func (m *Manager) lock(ctx context.Context, mirror string, attempt ci.AttemptID) (func(), error) {
	m.mu.Lock()
	gate := m.mirrors[mirror]
	if gate == nil {
		gate = make(chan struct{}, 1)
		m.mirrors[mirror] = gate
	}
	m.use(mirror, attempt)
	m.mu.Unlock()
	select {
	case gate <- struct{}{}:
		return func() { <-gate }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (m *Manager) mirrorDir(tenant ci.TenantID, origin *remote) string {
	sum := sha256.Sum256([]byte(origin.identity()))
	name := safeName(strings.TrimSuffix(filepath.Base(origin.repo), ".git"))
	return filepath.Join(m.cfg.Dir, "mirrors", string(tenant), name+"-"+hex.EncodeToString(sum[:8])+".git")
}

func (m *Manager) has(ctx context.Context, repo, sha string) bool {
	return m.git(ctx, repo, "cat-file", "-e", sha+"^{commit}") == nil
}

// git runs a local command without prompts or the host's configuration, and with every
// directory trusted. Commands that use the network go through remote.
func (m *Manager) git(ctx context.Context, dir string, args ...string) error {
	_, err := m.gitOutput(ctx, dir, args...)
	return err
}

func (m *Manager) gitOutput(ctx context.Context, dir string, args ...string) (string, error) {
	return m.gitInput(ctx, dir, nil, args...)
}

func (m *Manager) gitInput(ctx context.Context, dir string, in io.Reader, args ...string) (string, error) {
	env := append(m.hostEnv(), "GIT_CONFIG_NOSYSTEM=1", "GIT_CONFIG_GLOBAL="+os.DevNull)
	return m.run(ctx, dir, gitEnv(env, m.baseConfig()), nil, in, args...)
}

func (m *Manager) run(ctx context.Context, dir string, env []string, secrets *mask.Masker, in io.Reader, args ...string) (string, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, m.timeout, fmt.Errorf("git %s did not finish within %s", args[0], m.timeout))
	defer cancel()
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	cmd := exec.CommandContext(ctx, "git", args...)
	cmd.Dir = dir
	cmd.Env = env
	// In its own session, ssh has no terminal to prompt on, and git's children end with it. SIGTERM lets git remove
	// its locks.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	cmd.WaitDelay = 5 * time.Second
	var out, errs bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = in, &out, &errs
	err := cmd.Start()
	if err == nil {
		err = m.wait(ctx, cmd, abort)
	}
	switch {
	case errors.Is(context.Cause(ctx), errStalled):
		return "", fmt.Errorf("git %s: %w", args[0], context.Cause(ctx))
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return "", context.Cause(ctx)
	case ctx.Err() != nil:
		return "", ctx.Err()
	case errors.Is(err, exec.ErrNotFound):
		return "", errors.New("git is not on this host: install it")
	case err != nil:
		text := secrets.String(strings.TrimSpace(errs.String()))
		if strings.Contains(text, "transport 'file' not allowed") {
			return "", ci.Errorf(ci.Forbidden, "steps in containers cannot use a directory on the host as their repository: push the commit to a remote, or send the work tree with --local (%s)", text)
		}
		if text != "" {
			return "", fmt.Errorf("git %s: %s: %w%s", args[0], text, err, hostnet.Hint(text))
		}
		return "", fmt.Errorf("git %s: %w", args[0], err)
	}
	return strings.TrimSpace(out.String()), nil
}

// hostEnv is the agent's own environment for git.
func (m *Manager) hostEnv() []string {
	// A GIT_DIR of the caller would redirect every call.
	env := slices.DeleteFunc(os.Environ(), func(kv string) bool {
		return strings.HasPrefix(kv, "GIT_") && !slices.ContainsFunc(transportVariables, func(p string) bool { return strings.HasPrefix(kv, p) })
	})
	return append(env, m.cfg.Env...)
}

// transportVariables are the prefixes of git's variables that say how to reach a server.
var transportVariables = []string{"GIT_SSH", "GIT_SSL_", "GIT_PROXY_", "GIT_HTTP_", "GIT_ASKPASS="}

// setting is an entry of git's configuration. Of two with one key, the later counts.
type setting struct{ key, value string }

func (m *Manager) baseConfig() []setting {
	paths := "never"
	if m.cfg.Paths {
		paths = "always"
	}
	return []setting{
		{"safe.directory", "*"},
		{"safe.bareRepository", "all"}, // git finds a mirror by its working directory
		{"maintenance.auto", "false"},  // it would continue in the background, while a mirror is evicted or replaced
		{"protocol.file.allow", paths},
		// A fetch stores one pack, atomically. With loose objects, a broken connection would leave the commit without
		// its files.
		{"fetch.unpackLimit", "1"},
		// The host's configuration supplies logins and proxies, but must not change the files.
		{"core.autocrlf", "false"},
		{"core.eol", "lf"},
		{"core.symlinks", "true"},
		{"core.attributesFile", os.DevNull},
		{"core.hooksPath", os.DevNull},
		{"core.fsmonitor", ""},
		{"clone.defaultRemoteName", "origin"},
	}
}

// gitEnv completes an environment. Our variables come last, so they take precedence.
func gitEnv(env []string, config []setting) []string {
	env = append(env, "GIT_TERMINAL_PROMPT=0", "LC_ALL=C", fmt.Sprint("GIT_CONFIG_COUNT=", len(config)),
		"GIT_DEFAULT_REF_FORMAT=files", // refs writes packed-refs, and a step's git may not know reftable
		"GIT_LFS_SKIP_SMUDGE=1")        // fetchLargeFiles uses the host's copies
	for i, s := range config {
		env = append(env, fmt.Sprintf("GIT_CONFIG_KEY_%d=%s", i, s.key), fmt.Sprintf("GIT_CONFIG_VALUE_%d=%s", i, s.value))
	}
	return env
}

func hexID(s string) bool {
	if len(s) != 40 && len(s) != 64 {
		return false
	}
	_, err := hex.DecodeString(s)
	return err == nil
}
