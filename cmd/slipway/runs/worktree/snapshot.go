package worktree

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Snapshot is the commit that `git add -A` and `git commit` would create. Its upload looks like a fresh clone:
// it has none of the user's configuration, hooks, stashes or other local branches.
type Snapshot struct {
	// Commit is the tree's own commit, or a new one that adds the local changes to it.
	Commit string
	// Dirty means that there are local changes.
	Dirty bool
	// MergeBase is the last commit that the tree's commit shares with the base branch, or empty.
	MergeBase string
	// EditedSubmodules have uncommitted changes to tracked files. The upload has those changes, but Commit does not.
	EditedSubmodules []string
	// Truncated says why the upload lacks the ancestors of the tree's commit, or is empty. Upload sets it.
	Truncated string

	head       *Tree
	opt        SnapshotOptions
	scratch    *scratch
	root       *repository
	submodules []*repository
	// tree is that of Commit. parents are those of a new Commit, and otherwise it has only Commit.
	tree    string
	parents []string
}

// SnapshotOptions describe a Snapshot.
type SnapshotOptions struct {
	// Base is the branch that the work tree will be merged into.
	Base Base
	// PullRequest gives the upload the refs of a pull request to Base, and always a new commit.
	PullRequest bool
	Submodules  Submodules
	// MaxHistory is the size in bytes of the largest history that is uploaded in full. The default is 64 MiB.
	MaxHistory int64
}

// Submodules says what a Snapshot has of the checked-out submodules.
type Submodules int

// The values of Submodules.
const (
	WithoutSubmodules Submodules = iota
	// SubmodulesBesideCommit uploads their files for the steps that ask for submodules.
	SubmodulesBesideCommit
	// SubmodulesInCommit makes their files part of the commit, which is all that a GitHub Actions job gets.
	SubmodulesInCommit
)

// Base is the branch that a pull request is for. Commit is empty if that branch has none.
type Base struct{ Branch, Commit string }

// Snapshot stages the work tree. The caller must Close the result.
func (t *Tree) Snapshot(ctx context.Context, opt SnapshotOptions) (*Snapshot, error) {
	opt.MaxHistory = cmp.Or(opt.MaxHistory, 64<<20)
	s := &Snapshot{head: t, opt: opt}
	err := s.create(ctx)
	if err != nil {
		s.Close()
		return nil, fmt.Errorf("cannot make a commit of the work tree: %w", err)
	}
	return s, nil
}

// Close deletes the snapshot's temporary files.
func (s *Snapshot) Close() {
	if s.scratch != nil {
		s.scratch.close()
	}
}

func (s *Snapshot) create(ctx context.Context) (err error) {
	s.root, err = openRepository(ctx, s.head.Root, "")
	if err != nil {
		return err
	}
	s.scratch, err = newScratch(s.root.sha256)
	if err != nil {
		return err
	}
	err = s.root.stage(ctx, s.scratch)
	if err == nil && s.opt.Submodules != WithoutSubmodules {
		err = s.stageSubmodules(ctx, s.root)
	}
	s.tree = s.root.tree
	if err == nil && s.opt.Submodules == SubmodulesInCommit && len(s.submodules) > 0 {
		s.tree, err = s.inlineSubmodules(ctx)
	}
	if err != nil {
		return err
	}
	s.MergeBase = s.opt.Base.Commit
	if s.opt.Base.Commit != s.head.SHA {
		s.MergeBase, _ = s.root.git.run(ctx, "", "merge-base", s.opt.Base.Commit, s.head.SHA) // it fails if there is none
	}
	return s.commit(ctx)
}

// commit sets Commit and Dirty. The same files on the same parent give the same ID.
func (s *Snapshot) commit(ctx context.Context) (err error) {
	head := make([]string, 5) // its tree, time, parents, author and message
	head[1] = "946684800"
	if s.head.SHA != "" {
		const format = "--format=%T%n%ct%n%P%n%an <%ae> %ad%n%B"
		out, err := s.root.git.run(ctx, "", "log", "-1", "--no-show-signature", "--encoding=UTF-8", "--date=raw", format, s.head.SHA, "--")
		if err != nil {
			return err
		}
		copy(head, strings.SplitN(out, "\n", len(head)))
	}
	s.Dirty = s.root.tree != head[0] || len(s.EditedSubmodules) > 0
	unchanged := s.tree == head[0] && !s.Dirty
	s.parents = strings.Fields(s.head.SHA)
	if unchanged && !s.opt.PullRequest {
		s.Commit = s.head.SHA
		return nil
	}
	committer := "Slipway <slipway@localhost> " + head[1] + " +0000"
	author, message := committer, "chore: add the local changes\n" // it passes the usual checks of a pull request's commits
	// A pull request would have the branch's last commit, which scripts compare with HEAD^. A copy still counts for no commit of the user's.
	if unchanged && s.MergeBase != s.head.SHA && head[2] != "" {
		s.parents, author, message = strings.Fields(head[2]), head[3], head[4]
	}
	text := "tree " + s.tree + "\n"
	for _, parent := range s.parents {
		text += "parent " + parent + "\n"
	}
	text += fmt.Sprintf("author %s\ncommitter %s\n\n%s", author, committer, message)
	s.Commit, err = s.root.git.run(ctx, text, "hash-object", "-t", "commit", "-w", "--stdin")
	return err
}

// Changes lists the files that differ from MergeBase. They are unknown as for Tree.Changes.
func (s *Snapshot) Changes(ctx context.Context) (paths []string, known bool, _ error) {
	if s.MergeBase == "" {
		return nil, false, nil
	}
	entries, err := s.diff(ctx, s.MergeBase, s.root.tree)
	paths = slices.Clone(s.EditedSubmodules)
	for _, e := range entries {
		paths = append(paths, e.name)
	}
	if err != nil || len(paths) == 0 || !fitsRequest(paths) {
		return nil, false, err
	}
	return paths, true, nil
}

// The modes of git's trees.
const (
	modeRemoved    = "000000"
	modeExecutable = "100755"
	modeLink       = "120000"
	modeSubmodule  = "160000"
)

// treeEntry is a file of a tree.
type treeEntry struct{ name, mode, object string }

// diff lists the entries in which a tree differs from another, or all of them if from is empty.
func (s *Snapshot) diff(ctx context.Context, from, to string) (entries []treeEntry, _ error) {
	if from == "" {
		from = "4b825dc642cb6eb9a060e54bf8d69288fbee4904" // git knows the empty tree
		if s.root.sha256 {
			from = "6ef19b41225c5369f1c104d45d8d85efa9b057b53b14b4b9b939dd74decc5321"
		}
	}
	out, err := s.root.git.run(ctx, "", "diff-tree", "-r", "-z", "--no-renames", "--ignore-submodules=none", from, to, "--")
	for pair := range slices.Chunk(records(out), 2) {
		fields := strings.Fields(pair[0]) // :OLD_MODE MODE OLD_OBJECT OBJECT STATUS
		entries = append(entries, treeEntry{name: pair[1], mode: fields[1], object: fields[3]})
	}
	return entries, err
}

// BranchCommits lists the commits of the tree's commit that base lacks, for the server to check where they are from.
// Of a longer branch it lists the oldest, on which the others build.
func (t *Tree) BranchCommits(ctx context.Context, base Base) (commits []*pb.BranchCommit, _ error) {
	if t.SHA == "" || base.Commit == "" || base.Commit == t.SHA {
		return nil, nil
	}
	out, err := Git(ctx, t.Root, "rev-list", "--parents", "--topo-order", t.SHA, "^"+base.Commit, "--")
	for line := range strings.Lines(out) {
		names := strings.Fields(line)
		commits = append(commits, &pb.BranchCommit{Sha: names[0], Parents: names[1:]})
	}
	return commits[max(0, len(commits)-ci.MaxBranchCommits):], err
}
