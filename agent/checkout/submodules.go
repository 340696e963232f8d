package checkout

import (
	"archive/tar"
	"context"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// workTree returns the repository's path if it is a work tree on this host that the checkout
// may read, which is where an unpushed commit comes from. Otherwise it returns "".
func (r *remote) workTree() string {
	if r.m.cfg.Paths && !r.access.Restricted && filepath.IsAbs(r.repo) && isWorkTree(r.repo) {
		return r.repo
	}
	return ""
}

func isWorkTree(dir string) bool {
	_, err := os.Lstat(filepath.Join(dir, ".git"))
	return err == nil
}

// submodules checks out the submodules of target, recursively. It prefers the copies in the
// work tree local, if there is one: their commits may be unpushed too, and relative URLs do not
// resolve against that path.
func (r *remote) submodules(ctx context.Context, target, local string) error {
	if local != "" {
		// The command fails if nothing matches.
		list, _ := r.m.gitOutput(ctx, target, "config", "--null", "--file", ".gitmodules", "--get-regexp", `^submodule\..*\.path$`)
		for entry := range strings.SplitSeq(list, "\x00") {
			key, dir, _ := strings.Cut(entry, "\n")
			from := filepath.Join(local, dir)
			if !filepath.IsLocal(dir) || !isWorkTree(from) {
				continue
			}
			// Skip stale entries of .gitmodules, and commits that only the submodule's origin has.
			if sha, err := r.m.gitOutput(ctx, target, "rev-parse", "--verify", "--quiet", "HEAD:"+dir); err != nil || !r.m.has(ctx, from, sha) {
				continue
			}
			err := r.m.git(ctx, target, "config", strings.TrimSuffix(key, "path")+"url", from)
			if err == nil {
				err = r.git(ctx, target, "--literal-pathspecs", "submodule", "--quiet", "update", "--init", "--", dir)
			}
			if sub := filepath.Join(target, dir); err == nil && isWorkTree(sub) {
				err = r.submodules(ctx, sub, from)
			}
			if err != nil {
				return err
			}
		}
	}
	return r.git(ctx, target, "submodule", "--quiet", "update", "--init", "--recursive")
}

// submoduleFilter returns a function that selects the entries of a source archive. All steps
// of a run share the archive, but only those that ask for submodules get their files.
func submoduleFilter(wanted bool, tell func(string)) func(*tar.Header) bool {
	skipped := map[string]bool{}
	return func(h *tar.Header) bool {
		name := path.Clean(h.Name)
		for dir := path.Dir(name); len(skipped) > 0 && dir != "." && dir != "/"; dir = path.Dir(dir) {
			if skipped[dir] {
				return false
			}
		}
		switch state := h.PAXRecords[ci.SubmoduleRecord]; {
		case state == ci.SubmodulePresent && !wanted:
			skipped[name] = true
		case state == ci.SubmoduleMissing && wanted:
			tell("warning: submodule " + name + " is empty in the uploaded work tree; run `git submodule update --init --recursive` there")
		}
		return true
	}
}
