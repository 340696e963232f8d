// Package presence decides whether a commit has the changes of a pull request. History alone does
// not say so: a revert keeps the merge, and a cherry-pick or a local squash lacks it. So the package
// also looks for the lines that the pull request has added and removed.
package presence

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
)

// These bound the requests and the memory for one pull request.
const (
	maxFiles = 50
	maxEdits = 5000
)

// State says how much of a pull request a commit has. A higher state has more.
type State int

// The states.
const (
	// Absent: the changes have not arrived.
	Absent State = iota
	// Reverted: they have arrived, and were undone.
	Reverted
	// Similar: the commit has some of their lines, which may be a coincidence.
	Similar
	// Partial: some of the pull request's commits were copied, or reverted.
	Partial
	// Edited: the changes have arrived, and later commits have altered them.
	Edited
	// Present: the commit has the changes.
	Present
)

// Arrived reports whether all changes have arrived and are not known to be undone.
func (s State) Arrived() bool { return s >= Edited }

// Repo reads one repository, with the results and errors of package forge. Calls repeat, so it should cache.
type Repo interface {
	Log(ctx context.Context, base, head string) (forge.Log, error)
	Contains(ctx context.Context, commit, ancestor string) (bool, error)
	Changes(ctx context.Context, base, head string) (forge.Changes, error)
	ReadFile(ctx context.Context, commit, path string) ([]byte, error)
}

// Patch is what a pull request changes. It is safe for concurrent use.
type Patch struct {
	number int
	// fork is the commit that the pull request starts from. It is empty if the forge no longer has its commits.
	fork    string
	commits []forge.LogCommit
	files   []filePatch
	// opaque lists the paths that are not compared: large files, submodules, links, and those beyond the limits.
	opaque forge.Changes
}

// Read returns the changes of a pull request to the files that relevant selects.
func Read(ctx context.Context, r Repo, pr forge.PullRequest, relevant func(path string) bool) (*Patch, error) {
	p := &Patch{number: pr.Number, opaque: forge.Changes{Incomplete: true}}
	log, err := r.Log(ctx, pr.BaseCommit, pr.HeadCommit)
	if errors.Is(err, forge.ErrNotFound) || log.Incomplete {
		return p, nil
	}
	if err != nil {
		return nil, err
	}
	p.commits = log.Commits
	p.fork, err = forkPoint(ctx, r, log.Commits)
	if err != nil || p.fork == "" {
		return p, err
	}
	changed, err := r.Changes(ctx, p.fork, pr.HeadCommit)
	if err != nil {
		return nil, err
	}
	p.opaque.Incomplete = changed.Incomplete
	edits := 0
	for _, path := range changed.Paths {
		if !relevant(path) {
			continue
		}
		var f filePatch
		if len(p.files) < maxFiles {
			f, err = readDiff(ctx, r, p.fork, pr.HeadCommit, path)
			if err != nil {
				return nil, err
			}
		}
		if len(f.edits) == 0 || edits+len(f.edits) > maxEdits {
			p.opaque.Paths = append(p.opaque.Paths, path)
			continue
		}
		edits += len(f.edits)
		p.files = append(p.files, f)
	}
	return p, nil
}

// forkPoint returns the newest parent outside of a branch's commits. There are several once the base was merged into the branch.
func forkPoint(ctx context.Context, r Repo, commits []forge.LogCommit) (fork string, err error) {
	for _, c := range commits {
		for _, parent := range c.Parents {
			if indexOf(commits, parent) >= 0 {
				continue
			}
			newer := fork == ""
			if !newer {
				newer, err = r.Contains(ctx, parent, fork)
			}
			if err != nil {
				return "", err
			}
			if newer {
				fork = parent
			}
		}
	}
	return fork, nil
}

func indexOf(commits []forge.LogCommit, sha string) int {
	return slices.IndexFunc(commits, func(c forge.LogCommit) bool { return c.SHA == sha })
}

// read returns no text for a missing file.
func read(ctx context.Context, r Repo, commit, path string) (text []byte, ok bool, _ error) {
	text, err := r.ReadFile(ctx, commit, path)
	switch {
	case errors.Is(err, forge.ErrNotFound):
		return nil, true, nil
	case errors.Is(err, forge.ErrTooLarge), errors.Is(err, forge.ErrInvalid):
		return nil, false, nil
	}
	return text, err == nil, err
}

// readDiff returns no edits for a file that cannot be compared.
func readDiff(ctx context.Context, r Repo, base, head, path string) (filePatch, error) {
	before, ok, err := read(ctx, r, base, path)
	if !ok {
		return filePatch{}, err
	}
	after, ok, err := read(ctx, r, head, path)
	if !ok {
		return filePatch{}, err
	}
	return diff(path, before, after), nil
}

func (p *Patch) matchAt(ctx context.Context, r Repo, commit string) (m match, _ error) {
	for _, f := range p.files {
		text, _, err := read(ctx, r, commit, f.path)
		if err != nil {
			return m, err
		}
		m.add(f, text)
	}
	return m, nil
}

// Overlap reports whether two lists may have a path in common.
func Overlap(a, b forge.Changes) bool {
	empty := func(c forge.Changes) bool { return len(c.Paths) == 0 && !c.Incomplete }
	if empty(a) || empty(b) {
		return false
	}
	return a.Incomplete || b.Incomplete || slices.ContainsFunc(a.Paths, func(path string) bool {
		_, found := slices.BinarySearch(b.Paths, path)
		return found
	})
}

// In returns how much of the pull request a commit has. merges are the commits that are known to have brought all of it.
func (p *Patch) In(ctx context.Context, r Repo, commit string, merges []string) (State, error) {
	m, err := p.matchAt(ctx, r, commit)
	if err != nil {
		return Absent, err
	}
	for _, merge := range merges {
		has, err := r.Contains(ctx, commit, merge)
		if err != nil {
			return Absent, err
		}
		if has {
			return p.since(ctx, r, merge, commit, m, merges)
		}
	}
	if p.fork == "" {
		return Absent, nil
	}
	return p.withoutMerge(ctx, r, commit, m, merges)
}

// withoutMerge looks for a copy of the changes in a commit whose history lacks their merge.
func (p *Patch) withoutMerge(ctx context.Context, r Repo, commit string, m match, merges []string) (State, error) {
	log, err := r.Log(ctx, p.fork, commit)
	if err != nil || len(log.Commits) == 0 { // an older commit can agree by chance, such as with a removal
		return Absent, err
	}
	differs, err := p.opaqueDiffers(ctx, r, p.commits[0].SHA, commit)
	if err != nil {
		return Absent, err
	}
	onlyOpaque := len(p.files) == 0 && len(p.opaque.Paths) > 0
	if !differs && (m.all() || onlyOpaque) {
		return Present, nil
	}
	if m.agreed() > 0 {
		// The changes may have arrived in one commit, and been edited since.
		_, first, err := p.bisect(ctx, r, p.fork, commit, log, func(at match) bool { return at.agreed() >= m.agreed() })
		if err != nil {
			return Absent, err
		}
		complete, err := p.completeAt(ctx, r, first)
		if err != nil {
			return Absent, err
		}
		if complete {
			return p.since(ctx, r, first, commit, m, merges)
		}
	}
	copied := slices.ContainsFunc(log.Commits, func(c forge.LogCommit) bool {
		return p.copiedBy(c, merges, m) && !reverted(log.Commits, c.SHA)
	})
	switch {
	case copied, m.all():
		return Partial, nil
	case m.notable():
		return Similar, nil
	}
	return Absent, nil
}

func (p *Patch) completeAt(ctx context.Context, r Repo, commit string) (bool, error) {
	m, err := p.matchAt(ctx, r, commit)
	if err != nil || !m.all() {
		return false, err
	}
	differs, err := p.opaqueDiffers(ctx, r, p.commits[0].SHA, commit)
	return !differs, err
}

func (p *Patch) hasOpaque() bool { return p.opaque.Incomplete || len(p.opaque.Paths) > 0 }

func (p *Patch) opaqueDiffers(ctx context.Context, r Repo, base, head string) (bool, error) {
	if !p.hasOpaque() {
		return false, nil
	}
	changed, err := r.Changes(ctx, base, head)
	return Overlap(p.opaque, changed), err
}

// names returns the pull request's commits and merges.
func (p *Patch) names(merges []string) []string {
	names := slices.Clone(merges)
	for _, c := range p.commits {
		names = append(names, c.SHA)
	}
	return names
}

// copiedBy reports whether a commit is a cherry-pick from the pull request. Without git's note, it
// keeps only the author and the message, and those count only together with some of the lines.
func (p *Patch) copiedBy(c forge.LogCommit, merges []string, m match) bool {
	if slices.ContainsFunc(p.names(merges), func(sha string) bool { return strings.Contains(c.Message, cherryPickNote+sha) }) {
		return true
	}
	return m.some() && slices.ContainsFunc(p.commits, func(own forge.LogCommit) bool {
		return own.SHA != c.SHA && own.Author == c.Author && own.Message == c.Message
	})
}

// since returns what is left in a commit of the changes that arrived with an ancestor.
func (p *Patch) since(ctx context.Context, r Repo, arrival, commit string, m match, merges []string) (State, error) {
	differs, err := p.opaqueDiffers(ctx, r, arrival, commit)
	if err != nil {
		return Absent, err
	}
	if !differs && (m.all() || len(p.files) == 0) {
		return Present, nil
	}
	log, err := r.Log(ctx, arrival, commit)
	if err != nil {
		return Absent, err
	}
	undone := p.revertedIn(log.Commits, append(p.names(merges), arrival))
	if !undone {
		undone, err = p.undoneByHand(ctx, r, arrival, commit, log, m)
	}
	switch {
	case err != nil || !undone:
		return Edited, err
	case m.some():
		return Partial, nil
	}
	remains, err := p.opaqueDiffers(ctx, r, cmp.Or(p.fork, arrival), commit)
	if remains {
		return Partial, err
	}
	return Reverted, err
}

// revertedIn reports whether a message of git or GitHub declares a revert that still holds.
func (p *Patch) revertedIn(log []forge.LogCommit, names []string) bool {
	for _, c := range log {
		for line := range strings.Lines(c.Message) {
			byNumber := strings.HasPrefix(line, "Reverts ") && strings.HasSuffix(strings.TrimSpace(line), fmt.Sprint("#", p.number))
			if byNumber && !reverted(log, c.SHA) {
				return true
			}
		}
	}
	return slices.ContainsFunc(names, func(sha string) bool { return reverted(log, sha) })
}

// reverted reports whether a commit has a revert that was not reverted itself.
func reverted(log []forge.LogCommit, sha string) bool {
	undone := map[string]bool{}
	for _, c := range log { // newest first
		if undone[c.SHA] {
			continue
		}
		for _, rest := range strings.Split(c.Message, "This reverts commit ")[1:] {
			undone[rest[:min(len(rest), len(sha))]] = true
		}
	}
	return undone[sha]
}

// undoneByHand reports whether the changes were taken out without a message that says so.
// It distinguishes that from a commit that has rewritten the lines, or moved them to another file.
func (p *Patch) undoneByHand(ctx context.Context, r Repo, arrival, commit string, log forge.Log, m match) (bool, error) {
	if m.some() || p.fork == "" {
		return false, nil
	}
	if len(p.files) == 0 {
		differs, err := p.opaqueDiffers(ctx, r, p.fork, commit)
		return !differs, err
	}
	before, after, err := p.bisect(ctx, r, arrival, commit, log, func(at match) bool { return !at.some() })
	if err != nil {
		return false, err
	}
	then, err := p.matchAt(ctx, r, after)
	if err != nil {
		return false, err
	}
	if m.removed > 0 { // the former lines are back, or were back
		return m.none() || then.none(), nil
	}
	earlier, err := p.matchAt(ctx, r, before)
	if err != nil {
		return false, err
	}
	if !earlier.some() { // the lines were gone before they arrived, as with the squash of a side branch
		before, after = p.fork, arrival
	}
	changed, err := r.Changes(ctx, before, after)
	if err != nil || changed.Incomplete || len(changed.Paths) > 2*maxFiles {
		return false, err
	}
	for _, path := range changed.Paths {
		f, err := readDiff(ctx, r, before, after, path)
		if err != nil || p.succeededBy(f) {
			return false, err
		}
	}
	return true, nil
}

// succeededBy reports whether a later change puts other lines into a file of the patch, or its lines into another file.
func (p *Patch) succeededBy(later filePatch) bool {
	added := map[uint64]bool{}
	for _, e := range later.edits {
		if e.after > e.before {
			added[e.line] = true
		}
	}
	return slices.ContainsFunc(p.files, func(f filePatch) bool {
		if f.path == later.path {
			return len(added) > 0 || len(later.edits) == 0
		}
		return slices.ContainsFunc(f.edits, func(e edit) bool { return added[e.line] })
	})
}

// bisect returns two neighbors among the first parents from head to base: reached holds for after, and not for before.
func (p *Patch) bisect(ctx context.Context, r Repo, base, head string, log forge.Log, reached func(match) bool) (before, after string, _ error) {
	chain := []string{head}
	for i := indexOf(log.Commits, head); i >= 0 && len(log.Commits[i].Parents) > 0; {
		parent := log.Commits[i].Parents[0]
		chain = append(chain, parent)
		i = indexOf(log.Commits, parent)
	}
	chain = append(chain, base)
	newer, older := 0, len(chain)-1
	for older-newer > 1 {
		middle := (newer + older) / 2
		m, err := p.matchAt(ctx, r, chain[middle])
		if err != nil {
			return "", "", err
		}
		if reached(m) {
			newer = middle
		} else {
			older = middle
		}
	}
	return chain[older], chain[newer], nil
}
