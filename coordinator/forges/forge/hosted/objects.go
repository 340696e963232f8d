package hosted

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/check"
)

// Entry is an entry of a git tree. The JSON names are those of both forges.
type Entry struct {
	Name string `json:"path"`
	Mode string `json:"mode"`
	Type string `json:"type"`
	SHA  string `json:"sha"`
	Size int64  `json:"size"`
}

// Objects reads files through a forge's API for git trees and blobs. Objects never
// change, so a commit that leaves the workflows alone costs one request. Unlike the
// contents API, trees also show a size before the download, and hide no symbolic link.
type Objects struct {
	readTree TreeFunc
	readBlob BlobFunc

	// The keys include the repository, so that knowing an object's name in one
	// repository gives no access to it through another.
	trees Cache[[]Entry]
	blobs Cache[[]byte]
}

// TreeFunc lists a tree, or the root tree of a commit.
type TreeFunc func(ctx context.Context, repo, sha string) ([]Entry, error)

// BlobFunc reads a blob.
type BlobFunc func(ctx context.Context, repo, sha string) ([]byte, error)

// NewObjects returns a reader with empty caches.
func NewObjects(tree TreeFunc, blob BlobFunc) *Objects {
	return &Objects{readTree: tree, readBlob: blob, trees: NewCache[[]Entry](), blobs: NewCache[[]byte]()}
}

// ListFiles implements forge.Forge.
func (o *Objects) ListFiles(ctx context.Context, repo, commit, dir string) ([]forge.File, error) {
	dir, err := check.Path(dir)
	if err != nil {
		return nil, err
	}
	entries, err := o.directory(ctx, repo, commit, dir)
	var files []forge.File
	for _, e := range entries {
		if check.Regular(e.Mode) {
			files = append(files, forge.File{Path: path.Join(dir, e.Name), Size: e.Size})
		}
	}
	return SortedBy(files, func(f forge.File) string { return f.Path }), err
}

// ReadFile implements forge.Forge.
func (o *Objects) ReadFile(ctx context.Context, repo, commit, file string, limit int64) ([]byte, error) {
	file, err := check.Path(file)
	if err != nil {
		return nil, err
	}
	dir, name := path.Split(file)
	entries, err := o.directory(ctx, repo, commit, strings.TrimSuffix(dir, "/"))
	if err != nil {
		return nil, err
	}
	entry := find(entries, name)
	if !check.Regular(entry.Mode) {
		return nil, fmt.Errorf("file %s: %w", file, forge.ErrNotFound)
	}
	if err := check.Size(file, entry.Size, limit); err != nil {
		return nil, err
	}
	key := repo + " " + entry.SHA
	content, ok := o.blobs.Get(key)
	if !ok {
		if content, err = o.readBlob(ctx, repo, entry.SHA); err != nil {
			return nil, err
		}
		if int64(len(content)) != entry.Size {
			return nil, fmt.Errorf("%w: it returned %d of the %d bytes of %s", forge.ErrUnavailable, len(content), entry.Size, file)
		}
		o.blobs.Put(key, content, len(content))
	}
	return slices.Clone(content), nil
}

// maxDiffDirectories bounds the changed directories that Diff reads.
const maxDiffDirectories = 200

// Diff implements forge.Forge.Changes by comparing trees.
func (o *Objects) Diff(ctx context.Context, repo, base, head string) (forge.Changes, error) {
	if err := check.Commits(base, head); err != nil {
		return forge.Changes{}, err
	}
	return o.diff(ctx, repo, base, head)
}

// AllFiles implements forge.Forge.
func (o *Objects) AllFiles(ctx context.Context, repo, commit string) (forge.Changes, error) {
	if err := check.Commits(commit); err != nil {
		return forge.Changes{}, err
	}
	return o.diff(ctx, repo, "", commit)
}

func (o *Objects) diff(ctx context.Context, repo, base, head string) (forge.Changes, error) {
	if _, err := o.tree(ctx, repo, head); err != nil {
		return forge.Changes{}, err
	}
	type pair struct{ dir, base, head string }
	var paths []string
	queue := []pair{{"", base, head}}
	for n := 0; len(queue) > 0 && n < maxDiffDirectories; n++ {
		next := queue[0]
		queue = queue[1:]
		sides := map[string][2]Entry{}
		for side, sha := range []string{next.base, next.head} {
			entries, err := o.tree(ctx, repo, sha)
			if errors.Is(err, forge.ErrNotFound) || errors.Is(err, forge.ErrTooLarge) {
				return NewChanges(paths, true), nil // the forge may have pruned base after a force push
			} else if err != nil {
				return forge.Changes{}, err
			}
			for _, e := range entries {
				both := sides[e.Name]
				both[side] = e
				sides[e.Name] = both
			}
		}
		for name, both := range sides {
			if both[0] == both[1] {
				continue
			}
			var subtrees [2]string
			for side, e := range both {
				if e.Type == "tree" {
					subtrees[side] = e.SHA
				} else if e.SHA != "" {
					paths = append(paths, path.Join(next.dir, name))
				}
			}
			if subtrees != [2]string{} {
				queue = append(queue, pair{path.Join(next.dir, name), subtrees[0], subtrees[1]})
			}
		}
	}
	return NewChanges(paths, len(queue) > 0), nil
}

// directory lists dir, which has no entries if it does not exist.
func (o *Objects) directory(ctx context.Context, repo, commit, dir string) ([]Entry, error) {
	if err := check.Commits(commit); err != nil {
		return nil, err
	}
	entries, err := o.tree(ctx, repo, commit)
	if err != nil || dir == "" {
		return entries, err
	}
	for name := range strings.SplitSeq(dir, "/") {
		entry := find(entries, name)
		if entry.Type != "tree" {
			return nil, nil
		}
		if entries, err = o.tree(ctx, repo, entry.SHA); err != nil {
			return nil, err
		}
	}
	return entries, nil
}

// tree treats the name "" as the empty tree.
func (o *Objects) tree(ctx context.Context, repo, sha string) ([]Entry, error) {
	key := repo + " " + sha
	entries, ok := o.trees.Get(key)
	if ok || sha == "" {
		return entries, nil
	}
	entries, err := o.readTree(ctx, repo, sha)
	if err != nil {
		return nil, err
	}
	o.trees.Put(key, entries, len(entries)*200)
	return entries, nil
}

func find(entries []Entry, name string) Entry {
	if i := slices.IndexFunc(entries, func(e Entry) bool { return e.Name == name }); i >= 0 {
		return entries[i]
	}
	return Entry{}
}
