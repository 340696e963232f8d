package worktree

import (
	"archive/tar"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/cmd/slipway/base/localfile"
	"github.com/slipway-ci/slipway/shared/forges/lfs"
	"github.com/slipway-ci/slipway/shared/runs/sourcearchive"
)

// Store keeps a tenant's source archives.
type Store interface {
	// Offer reports whether the store has an archive, and whether the fleet can read layers.
	Offer(ctx context.Context, a Archive) (exists, acceptsLayers bool, _ error)
	// Put stores the archive of the last Offer.
	Put(ctx context.Context, a Archive, content *os.File) error
}

// baseArchive is a complete archive of one of the user's commits. The uploads of later changes are layers on it.
type baseArchive struct {
	Archive
	History history
	// Truncated is as in Snapshot.
	Truncated string
	// Pointers has the Git LFS files whose content it lacks.
	Pointers []string
}

// maxLayerShare says when a base is replaced: once a layer has more than that part of its size.
const maxLayerShare = 4

// Upload sends the snapshot, and returns the SHA-256 of its archive. Where it can, that archive has only the changes to an earlier upload.
func (s *Snapshot) Upload(ctx context.Context, store Store) (string, error) {
	base, err := s.provideBase(ctx, store)
	if err != nil {
		return "", err
	}
	members, err := s.ownMembers(ctx, base)
	if err != nil {
		return "", fmt.Errorf("cannot pack the work tree %s: %w", s.head.Root, err)
	}
	own, _, err := s.send(ctx, store, members, false)
	if err == nil && own.Size > base.Size/maxLayerShare && base.History.Commit != s.baseCommit() {
		_ = os.Remove(s.memoPath()) // the base stays in use if that fails
	}
	return own.Sum, err
}

// baseCommit returns the commit for a new base. The branches that the user switches to most likely contain it.
func (s *Snapshot) baseCommit() string { return cmp.Or(s.MergeBase, s.head.SHA) }

// provideBase returns a base that the store has, or the zero value if the upload must be complete. It sets Truncated.
func (s *Snapshot) provideBase(ctx context.Context, store Store) (baseArchive, error) {
	if s.head.SHA == "" {
		return baseArchive{}, nil
	}
	base, usable := s.rememberedBase(ctx)
	if usable {
		exists, acceptsLayers, err := store.Offer(ctx, base.Archive)
		if err != nil || exists && acceptsLayers {
			s.Truncated = base.Truncated
			return base, err
		}
	}
	s.Truncated = s.whyTruncated(ctx)
	base = baseArchive{Truncated: s.Truncated}
	members, err := s.baseMembers(ctx, &base)
	if err != nil {
		return base, fmt.Errorf("cannot pack the commit %s: %w", s.baseCommit(), err)
	}
	var stored bool
	base.Archive, stored, err = s.send(ctx, store, members, true)
	if err != nil || !stored {
		return baseArchive{}, err
	}
	s.remember(base)
	return base, nil
}

// send stores an archive unless the store has it. It stores a base only if the fleet can read layers.
func (s *Snapshot) send(ctx context.Context, store Store, members []member, isBase bool) (_ Archive, stored bool, _ error) {
	file, err := s.scratch.newFile()
	if err != nil {
		return Archive{}, false, fmt.Errorf("cannot pack the work tree: %w", err)
	}
	archive, err := writeArchive(file, members)
	if err != nil {
		return archive, false, fmt.Errorf("cannot pack the work tree %s: %w", s.head.Root, err)
	}
	exists, acceptsLayers, err := store.Offer(ctx, archive)
	if err != nil || isBase && !acceptsLayers {
		return archive, false, err
	}
	if exists {
		return archive, true, nil
	}
	return archive, true, store.Put(ctx, archive, file)
}

// baseMembers returns the archive of baseCommit, and describes it in base.
func (s *Snapshot) baseMembers(ctx context.Context, base *baseArchive) (_ []member, err error) {
	base.History, err = s.baseHistory(ctx, s.baseCommit())
	if err != nil {
		return nil, err
	}
	commit := base.History.Commit
	packs, err := s.packObjects(ctx, base.History, history{}) // first, because it fetches what a partial clone lacks
	if err != nil {
		return nil, err
	}
	entries, err := s.diff(ctx, "", commit)
	if err != nil {
		return nil, err
	}
	files, _, err := s.checkOut(ctx, commit, "", entries)
	if err != nil {
		return nil, err
	}
	for _, m := range files {
		if m.lacksLFS {
			base.Pointers = append(base.Pointers, m.Name)
		}
	}
	members, err := gitMembers(commit, packs, s.gitFiles(ctx, base.History, commit))
	return append(members, files...), err
}

// ownMembers returns the archive of the snapshot: a layer on base, or a complete archive if base is the zero value.
func (s *Snapshot) ownMembers(ctx context.Context, base baseArchive) ([]member, error) {
	h, head, err := s.ownHistory(ctx, base.History)
	if err != nil {
		return nil, err
	}
	packs, err := s.packObjects(ctx, h, base.History)
	if err != nil {
		return nil, err
	}
	entries, err := s.entriesSince(ctx, base)
	if err != nil {
		return nil, err
	}
	files, index, err := s.checkOut(ctx, s.tree, "", entries)
	if err == nil {
		files, err = s.withSubmodules(ctx, files)
	}
	if err != nil {
		return nil, err
	}
	members, err := gitMembers(s.Commit, packs, s.gitFiles(ctx, h, head))
	if err != nil {
		return nil, err
	}
	indexMember := member{Header: tar.Header{Name: ".git/index", Typeflag: sourcearchive.TypeRemoved}} // the agent creates it
	if base.Sum == "" {
		indexMember, err = fileMember(".git/index", index)
	} else {
		members[0].PAXRecords[sourcearchive.BaseRecord] = base.Sum
	}
	return slices.Concat(members, []member{indexMember}, files), err
}

// entriesSince lists the entries whose checkout may differ from the base's files.
func (s *Snapshot) entriesSince(ctx context.Context, base baseArchive) ([]treeEntry, error) {
	changed, err := s.diff(ctx, base.History.Commit, s.tree)
	// Attributes can change the line endings of files whose objects are the same.
	convertsOthers := slices.ContainsFunc(changed, func(e treeEntry) bool { return path.Base(e.name) == lfs.AttributesFile })
	if err != nil || base.Sum == "" || !convertsOthers && len(base.Pointers) == 0 {
		return changed, err
	}
	again := map[string]bool{}
	for _, name := range base.Pointers {
		again[name] = true
	}
	var removed []treeEntry
	for _, e := range changed {
		again[e.name] = true
		if e.mode == modeRemoved {
			removed = append(removed, e)
		}
	}
	all, err := s.diff(ctx, "", s.tree)
	return append(removed, slices.DeleteFunc(all, func(e treeEntry) bool { return !convertsOthers && !again[e.name] })...), err
}

// memoPath returns the file that describes the work tree's last base.
func (s *Snapshot) memoPath() string {
	return filepath.Join(localfile.XDG("XDG_CACHE_HOME", ".cache"), "slipway", "uploads", fmt.Sprintf("%.16x.json", sha256.Sum256([]byte(s.head.Root))))
}

// remember records a base for the next upload. If it fails, that upload packs the base again.
func (s *Snapshot) remember(base baseArchive) {
	text, err := json.Marshal(base)
	if errors.Join(err, os.MkdirAll(filepath.Dir(s.memoPath()), 0o700)) == nil {
		_ = localfile.Write(s.memoPath(), text, 0o600)
	}
}

// rememberedBase returns the last base if a layer can build on it. Its commit must be an ancestor of the
// tree's: the run of another branch, which may be a fork's, must not find a private commit in its repository.
func (s *Snapshot) rememberedBase(ctx context.Context) (base baseArchive, usable bool) {
	text, err := os.ReadFile(s.memoPath())
	if err != nil || json.Unmarshal(text, &base) != nil {
		return base, false
	}
	shallow, err := s.ownShallow()
	deepened := base.Truncated == "" && !slices.Equal(shallow, base.History.Shallow)
	if err != nil || deepened {
		return base, false
	}
	if base.History.Commit != s.head.SHA {
		_, err = s.root.git.run(ctx, "", "merge-base", "--is-ancestor", base.History.Commit, s.head.SHA)
	}
	return base, err == nil && s.hasObjects(ctx, base.History.tips())
}

// hasObjects reports whether git still has some objects. It prunes those of deleted branches.
func (s *Snapshot) hasObjects(ctx context.Context, objects []string) bool {
	out, err := s.root.git.run(ctx, strings.Join(objects, "\n")+"\n", "cat-file", "--batch-check=%(objectname)")
	return err == nil && !strings.Contains(out, " missing")
}
