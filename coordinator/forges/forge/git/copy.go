package git

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/check"
	"github.com/slipway-ci/slipway/shared/base/dirsize"
)

const (
	copyPrefix = "copy-"
	// completeMarker is a file in a copy that may be served.
	completeMarker = "complete"
	// maxCopySize limits one copy, and maxCopiesSize all of them.
	maxCopySize   = 2 << 30
	maxCopiesSize = 8 << 30
)

// localCopy is the directory of a bare repository.
type localCopy string

// Archive fetches into a directory of its own, so that a commit that is too large leaves nothing behind.
func (c *client) Archive(ctx context.Context, repo, commit string, opt forge.ArchiveOptions, w io.Writer) error {
	a, err := c.address(repo)
	if err = errors.Join(err, check.Commits(commit)); err != nil {
		return err
	}
	dir, err := os.MkdirTemp(c.cfg.CacheDir, scratchPrefix)
	if err != nil {
		return fmt.Errorf("%w: %w", forge.ErrUnavailable, err)
	}
	defer os.RemoveAll(dir)
	if err := c.initCopy(ctx, dir, commit); err != nil {
		return err
	}
	err = c.fetchAtMost(ctx, a, dir, opt.MaxBytes, "--depth=1", "--", repo, commit)
	if err != nil && (strings.Contains(err.Error(), "unadvertised object") || strings.Contains(err.Error(), "does not support shallow")) {
		err = c.fetchAtMost(ctx, a, dir, opt.MaxBytes, "--", repo, "+refs/heads/*:refs/heads/*", "+refs/tags/*:refs/tags/*")
	}
	if err != nil {
		return err
	}
	return localCopy(dir).Archive(ctx, commit, opt, w)
}

func (c *client) initCopy(ctx context.Context, dir, commit string) error {
	if err := c.initCache(ctx, dir, commit); err != nil {
		return err
	}
	// Projects often mark .github as export-ignore, and reusable workflows are read from there.
	info := filepath.Join(dir, "info")
	err := errors.Join(os.MkdirAll(info, 0o700), os.WriteFile(filepath.Join(info, "attributes"), []byte("* -export-ignore\n"), 0o600))
	if err != nil {
		return fmt.Errorf("%w: %w", forge.ErrUnavailable, err)
	}
	return nil
}

// fetchAtMost stops a download at limit bytes. git has no such option, but it writes one pack file, which ulimit bounds.
func (c *client) fetchAtMost(ctx context.Context, a address, dir string, limit int64, args ...string) error {
	const block = 512
	_, err := c.remote(ctx, a, dir, append([]string{
		"-c", fmt.Sprintf("alias.limited=!ulimit -c 0; ulimit -f %d; exec git", limit/block+1),
		"-c", "fetch.unpackLimit=1", "-c", "gc.autoDetach=false", "-c", "maintenance.autoDetach=false",
		"limited", "fetch", "--quiet", "--no-tags", "--no-recurse-submodules",
	}, args...)...)
	if size, _ := dirsize.Of(filepath.Join(dir, "objects", "pack")); size > limit {
		return fmt.Errorf("the download is %w: the maximum is %d MiB", forge.ErrTooLarge, limit>>20)
	}
	return err
}

func (c *client) Mirror(ctx context.Context, repo, commit string, refresh bool) (forge.Copy, error) {
	a, err := c.address(repo)
	if err == nil && commit != "" {
		err = check.Commits(commit)
	}
	if err != nil {
		return nil, err
	}
	// As in withCommit, a client without the credentials cannot read what another has fetched.
	return c.withCopy(ctx, fmt.Sprintf("mirror %q %#v", repo, c.credentials(a)), refresh, func(dir string, exists bool) error {
		if err := c.initCopy(ctx, dir, commit); err != nil {
			return err
		}
		err := c.fetchAtMost(ctx, a, dir, maxCopySize, "--prune", "--", repo, "+refs/heads/*:refs/heads/*", "+refs/tags/*:refs/tags/*")
		if err != nil {
			return err
		}
		if commit != "" && !localCopy(dir).has(ctx, commit) {
			// It may be on no branch. If it is gone, the client reports that once it asks for it.
			_ = c.fetchAtMost(ctx, a, dir, maxCopySize, "--", repo, "+"+commit+":refs/recent/"+commit[:1])
		}
		if exists {
			return nil
		}
		info, err := c.Repository(ctx, repo)
		if err == nil {
			_, err = c.local(ctx, dir, "symbolic-ref", "HEAD", forge.BranchPrefix+info.DefaultBranch)
		}
		return err
	})
}

// withCopy returns the copy with a key, after calling fill if there is none or refresh is set.
func (c *client) withCopy(ctx context.Context, key string, refresh bool, fill func(dir string, exists bool) error) (forge.Copy, error) {
	sum := sha256.Sum256([]byte(key))
	dir := filepath.Join(c.cfg.CacheDir, fmt.Sprintf("%s%x%s", copyPrefix, sum[:16], cacheSuffix))
	complete := func() bool {
		_, err := os.Stat(filepath.Join(dir, completeMarker))
		now := time.Now()
		return err == nil && os.Chtimes(dir, now, now) == nil
	}
	if !refresh && complete() {
		return localCopy(dir), nil
	}
	unlock, err := lockCache(ctx, dir)
	if err != nil {
		return nil, err
	}
	defer unlock()
	exists := complete()
	if exists && !refresh {
		return localCopy(dir), nil
	}
	if err = fill(dir, exists); err == nil {
		err = os.WriteFile(filepath.Join(dir, completeMarker), nil, 0o600)
	}
	if err != nil {
		if !exists || errors.Is(err, forge.ErrTooLarge) {
			_ = os.RemoveAll(dir) // sweep tries again
		}
		return nil, err
	}
	if !exists {
		evictCopies(c.cfg.CacheDir)
	}
	return localCopy(dir), nil
}

// evictCopies removes the least recently used copies beyond maxCopiesSize. A failure only costs disk space.
func evictCopies(cacheDir string) {
	entries, _ := os.ReadDir(cacheDir)
	var copies []os.FileInfo
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil && strings.HasPrefix(entry.Name(), copyPrefix) {
			copies = append(copies, info)
		}
	}
	slices.SortFunc(copies, func(a, b os.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	var total int64
	for _, info := range copies {
		dir := filepath.Join(cacheDir, info.Name())
		size, _ := dirsize.Of(dir)
		if total += size; total > maxCopiesSize && os.Remove(filepath.Join(dir, completeMarker)) == nil {
			_ = os.RemoveAll(dir)
		}
	}
}

func (dir localCopy) has(ctx context.Context, rev string) bool {
	return dir.stream(ctx, nil, nil, io.Discard, "cat-file", "-e", "--end-of-options", rev+"^{commit}") == nil
}

// UploadPack implements forge.Copy.
func (dir localCopy) UploadPack(ctx context.Context, protocol string, request io.Reader, response io.Writer) error {
	args := []string{"-c", "uploadpack.allowAnySHA1InWant=true", "-c", "uploadpack.allowFilter=true", "upload-pack", "--stateless-rpc"}
	if request == nil {
		args = append(args, "--advertise-refs")
	}
	return dir.stream(ctx, []string{"GIT_PROTOCOL=" + protocol}, request, response, append(args, ".")...)
}

// Archive implements forge.Copy.
func (dir localCopy) Archive(ctx context.Context, rev string, opt forge.ArchiveOptions, w io.Writer) error {
	if err := check.Revision(rev); err != nil {
		return err
	}
	if !dir.has(ctx, rev) {
		return fmt.Errorf("commit %s: %w", rev, forge.ErrNotFound)
	}
	// A small pack can hold a huge tree, so the listing stops at the limits.
	count := &treeCounter{opt: opt}
	if err := dir.stream(ctx, nil, nil, count, "ls-tree", "-r", "-t", "--long", rev); err != nil || count.err != nil {
		return cmp.Or(count.err, err)
	}
	return dir.stream(ctx, nil, nil, w, "-c", "tar.umask=0022", "archive", "--format=tar", "--prefix="+opt.Prefix, rev)
}

// treeCounter adds up the output of git ls-tree --long, and fails beyond the limits.
type treeCounter struct {
	opt   forge.ArchiveOptions
	rest  string
	files int
	bytes int64
	err   error
}

// Write implements io.Writer.
func (t *treeCounter) Write(p []byte) (int, error) {
	lines := strings.Split(t.rest+string(p), "\n")
	t.rest = lines[len(lines)-1]
	for _, line := range lines[:len(lines)-1] {
		info, _, _ := strings.Cut(line, "\t")
		size, _ := strconv.ParseInt(info[strings.LastIndex(info, " ")+1:], 10, 64) // a directory has none
		if t.files, t.bytes = t.files+1, t.bytes+size; t.files > t.opt.MaxFiles || t.bytes > t.opt.MaxBytes {
			t.err = fmt.Errorf("the commit is %w: the maximum is %d MiB in %d files", forge.ErrTooLarge, t.opt.MaxBytes>>20, t.opt.MaxFiles)
			return 0, t.err
		}
	}
	return len(p), nil
}

// stream runs git on the copy, without network access and without holding its output in memory.
func (dir localCopy) stream(ctx context.Context, env []string, stdin io.Reader, stdout io.Writer, args ...string) error {
	cmd := exec.CommandContext(ctx, "git", args...)
	cmd.Dir = string(dir)
	cmd.Env = append(env, "GIT_DIR="+string(dir), "HOME="+string(dir), "PATH="+os.Getenv("PATH"), "LC_ALL=C",
		"GIT_ALLOW_PROTOCOL=", "GIT_CONFIG_NOSYSTEM=1", "GIT_CONFIG_GLOBAL=/dev/null")
	stderr := &limitedBuffer{limit: maxErrorSize}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = stdin, stdout, stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	cmd.WaitDelay = 5 * time.Second
	if err := cmd.Run(); err != nil {
		return classify(cmp.Or(stderr.buffer.String(), err.Error()))
	}
	return nil
}
