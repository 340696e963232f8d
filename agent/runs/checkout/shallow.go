package checkout

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
)

// A host without the full mirror keeps a shallow one for each depth. They are separate, because a shallow
// fetch would cut the history under the workspaces that borrow the full mirror's objects.

const (
	// listingFile, in a shallow mirror, has the origin's branches and tags.
	listingFile = "slipway-refs"
	// latestFile, in a shallow mirror, has the commit and the run of the latest fetch.
	latestFile = "slipway-latest"
	// maxShallowPacks is the number of fetches after which a shallow mirror starts empty. Each fetch sends
	// the boundaries of all earlier ones to the server.
	maxShallowPacks = 100
)

// checkOutShallow checks out the last commits in target, and returns their mirror.
func (m *Manager) checkOutShallow(ctx context.Context, req Request, origin *remote, target string, logLine func(string)) (string, error) {
	err := m.initWorkspace(ctx, req, target)
	if err != nil {
		return "", err
	}
	mirror, err := m.fetchShallow(ctx, req, origin, target, logLine)
	if err != nil {
		return "", err
	}
	return mirror, m.checkOutFiles(ctx, req, target)
}

// fetchShallow gives a new repository in target the last commits through a shallow mirror, and returns that mirror.
func (m *Manager) fetchShallow(ctx context.Context, req Request, origin *remote, target string, logLine func(string)) (string, error) {
	mirror := m.mirrorDir(req.Tenant, origin.variant(origin.repo, "depth "+strconv.Itoa(req.Checkout.Depth)))
	queued := time.Now()
	unlock, err := m.lock(ctx, mirror, req.Attempt)
	if err != nil {
		return "", err
	}
	defer unlock() // the next fetch moves the boundaries
	defer m.touch(mirror)
	err = m.stalledSince(mirror, queued)
	if err != nil {
		return "", err
	}
	if len(packsOf(mirror)) >= maxShallowPacks {
		resetMirror(mirror)
	}
	err = m.ensureMirror(ctx, req, origin, mirror, logLine)
	if err == nil {
		err = m.updateShallow(ctx, req, origin, mirror, logLine)
		m.noteStall(mirror, err)
	}
	if err == nil {
		listing, _ := os.ReadFile(filepath.Join(mirror, listingFile)) // without it, the branch has no upstream
		pushed := strings.Contains(string(listing), "\trefs/heads/"+req.Source.Branch+"\n")
		err = m.copyCommits(ctx, req, mirror, target, pushed)
	}
	if err != nil && ctx.Err() == nil {
		resetMirror(mirror)
	}
	return mirror, err
}

// resetMirror makes the next fetch replace a shallow mirror. If that fails, checkouts fall back to the full one.
func resetMirror(mirror string) { _ = os.Remove(filepath.Join(mirror, "HEAD")) }

func (m *Manager) updateShallow(ctx context.Context, req Request, origin *remote, mirror string, logLine func(string)) error {
	sha := req.Source.SHA
	record := filepath.Join(mirror, latestFile)
	latest, _ := os.ReadFile(record) // absent in a new mirror
	current := sha + " " + string(req.Run)
	if req.Run != "" && string(latest) == current {
		return nil
	}
	// A later fetch may have cut off the ancestors of any other commit.
	had := strings.HasPrefix(string(latest), sha) || (req.Checkout.Depth == 1 && m.has(ctx, mirror, sha))
	err := os.RemoveAll(record)
	if err != nil {
		return err
	}
	begun := time.Now()
	err = origin.fetchDepth(ctx, mirror, sha, req.Checkout.Depth, had)
	switch {
	case err != nil && (!had || ctx.Err() != nil), isDenial(err):
		return err
	case err != nil:
		logLine(fmt.Sprintf("the branches and tags may be out of date: %v", err))
	case !had:
		logLine(fmt.Sprintf("fetched %s of %s with depth %d in %.1f s", sha[:12], origin.repo, req.Checkout.Depth, time.Since(begun).Seconds()))
	}
	return atomicfile.WriteUnsynced(record, []byte(current), 0o644)
}

// fetchDepth fetches the last commits with their tags. If the mirror has the commits, it waits only briefly.
func (r *remote) fetchDepth(ctx context.Context, mirror, sha string, depth int, has bool) error {
	if has {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, listTimeout, fmt.Errorf("%s has not answered within %s", r.repo, listTimeout))
		defer cancel()
	}
	listing, err := r.output(ctx, mirror, "ls-remote", "--heads", "--tags", r.repo)
	if err != nil {
		return err
	}
	listing += "\n"
	err = atomicfile.WriteUnsynced(filepath.Join(mirror, listingFile), []byte(listing), 0o644)
	if err != nil {
		return err
	}
	defer countPacks(ctx, mirror)()
	// The tags come separately: with several commits in one request, git can end a history before its depth.
	fetch := []string{"fetch", "--quiet", "--no-tags", "--no-write-fetch-head", "--no-recurse-submodules", "--update-shallow", r.repo}
	if !has {
		err = r.git(ctx, mirror, append(fetch, "--depth="+strconv.Itoa(depth), "+"+sha+":refs/slipway/"+sha)...)
	}
	if err != nil {
		return err
	}
	missing, err := r.m.missingTags(ctx, mirror, sha, listing)
	if err != nil || len(missing) == 0 {
		return err
	}
	return r.git(ctx, mirror, append(fetch, missing...)...)
}

// missingTags deletes the tags that the origin has moved or deleted. It returns refspecs for those that the
// mirror then lacks in the history of a commit.
func (m *Manager) missingTags(ctx context.Context, mirror, sha, listing string) (refspecs []string, _ error) {
	kept, err := m.pruneTags(ctx, mirror, listing)
	if err != nil {
		return nil, err
	}
	commits, err := m.gitOutput(ctx, mirror, "rev-list", sha)
	for line := range strings.SplitSeq(listing, "\n") {
		object, name, _ := strings.Cut(strings.TrimSuffix(line, "^{}"), "\t")
		if strings.HasPrefix(name, "refs/tags/") && !kept[name] && strings.Contains(commits, object) {
			refspecs = append(refspecs, "+"+name+":"+name)
		}
	}
	return refspecs, err
}

func (m *Manager) pruneTags(ctx context.Context, mirror, listing string) (kept map[string]bool, _ error) {
	tags, err := m.gitOutput(ctx, mirror, "for-each-ref", "--format=%(objectname)%09%(refname)", "refs/tags")
	if err != nil || tags == "" {
		return nil, err
	}
	kept = map[string]bool{}
	var edits strings.Builder
	for tag := range strings.SplitSeq(tags, "\n") {
		_, name, _ := strings.Cut(tag, "\t")
		kept[name] = strings.Contains(listing, tag+"\n")
		if !kept[name] {
			edits.WriteString("delete " + name + "\n")
		}
	}
	_, err = m.gitInput(ctx, mirror, strings.NewReader(edits.String()), "update-ref", "--stdin")
	return kept, err
}

// copyCommits copies the last commits from a mirror, with the tags that point to them. pushed says that the
// origin has the run's branch.
func (m *Manager) copyCommits(ctx context.Context, req Request, mirror, target string, pushed bool) error {
	// Git follows tags only for a refspec with a destination. -c overrides the environment.
	const temporary = "refs/slipway/head"
	sha := req.Source.SHA
	err := m.copyTip(ctx, mirror, target, sha, temporary)
	if err != nil {
		return err
	}
	err = m.git(ctx, target, "-c", "protocol.file.allow=always", "fetch", "--quiet", "--update-shallow",
		fmt.Sprintf("--depth=%d", req.Checkout.Depth), "file://"+mirror, sha+":"+temporary)
	if err != nil {
		return err
	}
	edits := "delete " + temporary + "\n"
	if pushed {
		edits += "update refs/remotes/origin/" + req.Source.Branch + " " + sha + "\n"
	}
	_, err = m.gitInput(ctx, target, strings.NewReader(edits), "update-ref", "--stdin")
	return err
}

// copyTip copies one commit's objects in their compressed form. A fetch would search for deltas and hash every file.
func (m *Manager) copyTip(ctx context.Context, mirror, target, sha, ref string) error {
	objects, err := m.gitOutput(ctx, mirror, "rev-list", "--objects", "--no-object-names", "--no-walk", sha)
	if err != nil {
		return err
	}
	alternates, err := borrowObjects(mirror, target)
	if err != nil {
		return err
	}
	_, err = m.gitInput(ctx, target, strings.NewReader(objects+"\n"),
		"-c", "core.fsync=none", "pack-objects", "--quiet", "--window=0", "--compression=1", ".git/objects/pack/pack")
	err = errors.Join(err, os.Remove(alternates), os.WriteFile(filepath.Join(target, ".git", "shallow"), []byte(sha+"\n"), 0o644))
	if err != nil {
		return err
	}
	return m.git(ctx, target, "update-ref", ref, sha)
}
