package checkout

import (
	"archive/tar"
	"context"
	"errors"
	"os"
	"path"
	"path/filepath"
	"slices"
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
func (r *remote) submodules(ctx context.Context, req Request, target, local string) error {
	for _, sub := range r.m.submodulesOf(ctx, target) {
		from := filepath.Join(local, sub.dir)
		var err error
		if local != "" && isWorkTree(from) && r.m.has(ctx, from, sub.sha) {
			err = r.cloneLocal(ctx, target, sub, from)
		} else {
			from = ""
			err = r.cloneMirrored(ctx, req, target, sub)
		}
		dir := filepath.Join(target, sub.dir)
		if err == nil && isWorkTree(dir) {
			err = r.submodules(ctx, req, dir, from)
		}
		if err != nil {
			return err
		}
	}
	return r.git(ctx, target, "submodule", "--quiet", "update", "--init", "--recursive")
}

type submodule struct {
	section  string // the prefix of its configuration keys
	dir, sha string
}

// submodulesOf leaves out the stale entries of .gitmodules.
func (m *Manager) submodulesOf(ctx context.Context, target string) (all []submodule) {
	// The command fails if nothing matches.
	list, _ := m.gitOutput(ctx, target, "config", "--null", "--blob", "HEAD:.gitmodules", "--get-regexp", `^submodule\..*\.path$`)
	for entry := range strings.SplitSeq(list, "\x00") {
		key, dir, _ := strings.Cut(entry, "\n")
		if !filepath.IsLocal(dir) {
			continue
		}
		line, _ := m.gitOutput(ctx, target, "--literal-pathspecs", "ls-tree", "-z", "HEAD", "--", dir)
		link, isLink := strings.CutPrefix(line, "160000 commit ")
		sha, isDir := strings.CutSuffix(link, "\t"+dir+"\x00")
		if isLink && isDir && hexID(sha) {
			all = append(all, submodule{strings.TrimSuffix(key, "path"), dir, sha})
		}
	}
	return all
}

func (r *remote) onSubmodule(ctx context.Context, target string, sub submodule, args ...string) error {
	return r.git(ctx, target, slices.Concat([]string{"--literal-pathspecs", "submodule", "--quiet"}, args, []string{"--", sub.dir})...)
}

func (r *remote) cloneLocal(ctx context.Context, target string, sub submodule, from string) error {
	err := r.m.git(ctx, target, "config", sub.section+"url", from)
	if err != nil {
		return err
	}
	return r.onSubmodule(ctx, target, sub, "update", "--init")
}

// cloneMirrored takes a submodule's objects from a mirror. Git still asks the server with the run's
// credentials, and keeps only what the server offers.
func (r *remote) cloneMirrored(ctx context.Context, req Request, target string, sub submodule) error {
	err := r.onSubmodule(ctx, target, sub, "init")
	if err != nil {
		return err
	}
	// Both commands fail for a key without a value.
	url, _ := r.m.gitOutput(ctx, target, "config", sub.section+"url")
	update, _ := r.m.gitOutput(ctx, target, "config", sub.section+"update")
	if update != "none" && !strings.HasPrefix(url, "-") && slices.Contains(networkProtocols, schemeOf(url)) {
		origin := r.variant(url, "submodule")
		origin.env = append(slices.Clip(r.env), "GIT_PROTOCOL_FROM_USER=0") // as git does for a URL from .gitmodules
		req.Source = ci.Source{Repo: ci.RedactRepo(url), SHA: sub.sha}
		mirror, err := r.m.fetch(ctx, req, origin, func(string) {})
		if err == nil {
			err = r.onSubmodule(ctx, target, sub, "update", "--reference", mirror, "--dissociate")
		}
		if err == nil || errors.Is(err, errStalled) {
			return err
		}
		r.m.cfg.Log.Info("cannot use the mirror of a submodule; cloning it directly", "repo", req.Source.Repo, "error", err)
	}
	return r.onSubmodule(ctx, target, sub, "update", "--force")
}

// submoduleFilter returns a function that selects the entries of a source archive. All steps
// of a run share the archive, but only those that ask for submodules get their files.
func submoduleFilter(wanted bool, logLine func(string)) func(*tar.Header) bool {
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
			logLine("warning: submodule " + name + " is empty in the uploaded work tree; run `git submodule update --init --recursive` there")
		}
		return true
	}
}
