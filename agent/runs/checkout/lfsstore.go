package checkout

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/agent/runs/preparation"
)

// pullLFS fills in the large files of the repository in dir. It downloads only those that the host lacks.
func (r *remote) pullLFS(ctx context.Context, req Request, dir string) error {
	m := r.m
	gitDir, err := m.gitOutput(ctx, dir, "rev-parse", "--absolute-git-dir")
	if err != nil {
		return err
	}
	missing, err := m.lfsObjects(ctx, dir)
	if err != nil {
		return err
	}
	own := filepath.Join(gitDir, "lfs", "objects")
	store := r.lfsStore(ctx, req, dir)
	restore := func(oid string) bool { return ctx.Err() == nil && copyObject(store, own, oid) == nil }
	missing = slices.DeleteFunc(missing, restore)
	if len(missing) > 0 {
		unlock, err := m.lock(ctx, store, req.Attempt)
		if err != nil {
			return err
		}
		defer unlock()
		missing = slices.DeleteFunc(missing, restore) // another step may have downloaded them meanwhile
	}
	defer m.touch(store)
	err = r.downloadLFS(ctx, dir, gitDir)
	if err != nil {
		return err
	}
	for _, oid := range missing {
		info, err := os.Stat(objectPath(own, oid))
		if err != nil {
			continue // lfs.fetchexclude leaves it out
		}
		preparation.Downloaded(ctx, info.Size())
		err = copyObject(own, store, oid)
		if err != nil {
			m.cfg.Log.Warn("cannot keep a Git LFS file on this host; the next step downloads it again", "error", err)
		}
	}
	return nil
}

func (r *remote) downloadLFS(ctx context.Context, dir, gitDir string) error {
	const mark = "slipway-rejected"
	env := append(slices.Clip(r.env), rejectedVariable+"="+filepath.Join(gitDir, mark))
	_, err := r.m.run(ctx, dir, env, r.masker, nil, "lfs", "pull")
	rejected, _ := fs.Glob(os.DirFS(gitDir), mark+".*") // the pattern is valid
	if err != nil && len(rejected) > 0 {
		return fmt.Errorf("the LFS server has rejected the run's git credential: %w", err)
	}
	return err
}

// lfsStore returns where the host keeps the large files of the repository in dir. A pointer can name any
// object, so checkouts share a store only if they would ask the same server with the same logins.
func (r *remote) lfsStore(ctx context.Context, req Request, dir string) string {
	// Both commands fail if the repository lacks the setting.
	url, _ := r.m.gitOutput(ctx, dir, "config", "remote.origin.url")
	config, _ := r.m.gitOutput(ctx, dir, "rev-parse", "--verify", "--quiet", "HEAD:.lfsconfig")
	key := []string{url, config}
	for _, c := range r.access.Credentials {
		key = append(key, c.URL, c.Username)
	}
	mirror := r.m.mirrorDir(req.Tenant, r.variant(r.repo, fmt.Sprintf("lfs %q", key)))
	return strings.TrimSuffix(mirror, ".git") + ".lfs"
}

// lfsObjects returns the IDs of the large files of a repository's HEAD.
func (m *Manager) lfsObjects(ctx context.Context, dir string) ([]string, error) {
	list, err := m.gitOutput(ctx, dir, "lfs", "ls-files", "--long")
	var oids []string
	for line := range strings.Lines(list) {
		oid, _, _ := strings.Cut(line, " ")
		if hexID(oid) {
			oids = append(oids, oid)
		}
	}
	slices.Sort(oids)
	return slices.Compact(oids), err
}

func objectPath(store, oid string) string { return filepath.Join(store, oid[:2], oid[2:4], oid) }

// copyObject verifies what it copies. A hard link would let a step change the host's copy.
func copyObject(from, to, oid string) error {
	in, err := os.Open(objectPath(from, oid))
	if err != nil {
		return err
	}
	defer in.Close()
	path := objectPath(to, oid)
	err = os.MkdirAll(filepath.Dir(path), 0o755)
	if err != nil {
		return err
	}
	out, err := os.Create(path)
	if err != nil {
		return err
	}
	sum := sha256.New()
	_, err = io.Copy(io.MultiWriter(out, sum), in)
	err = errors.Join(err, out.Close())
	if err == nil && fmt.Sprintf("%x", sum.Sum(nil)) != oid {
		err = errChecksum
	}
	if err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}
