package state

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// contributionLife is how long the contributors of a branch or pull request are kept after its last change.
	contributionLife = 180 * 24 * time.Hour
	maxContributors  = 100 // of one branch or pull request

	contributionsByAge    = 0 // time, key
	contributionsByCommit = 1 // link key, commit, ref
)

// Contribution lists who opened a pull request or pushed to a branch. A commit names its author
// in free text, and a forge does not say afterwards who pushed it.
type Contribution struct {
	// Link is the tenant and the repository's URL, which unlinking does not change.
	Link   string
	Ref    string
	Logins []string
	// Commits are the head and the merge commit of a merged pull request.
	Commits []string `json:",omitempty"`
	Updated ci.ClusterTime
	// Title and Author describe a merged pull request.
	Title  string `json:",omitempty"`
	Author string `json:",omitempty"`
}

var contributionTable = register(tableSpec[string, *Contribution]{
	name: "contribution", field: func(t *tables) **table[string, *Contribution] { return &t.contributions },
	less: cmp.Less[string], key: contributionKey,
	indexes: indexed(func(c *Contribution, emit func(string)) {
		emit(join(sortable(c.Updated), contributionKey(c)))
	}, func(c *Contribution, emit func(string)) {
		for _, commit := range c.Commits {
			emit(join(c.Link, commit, c.Ref))
		}
	}),
	sweep: func(t *tables, now ci.ClusterTime, limit int) {
		for _, s := range expiredKeys(t.contributions.indexes[contributionsByAge], now, contributionLife, limit) {
			t.contributions.delete(afterTime(s))
		}
	},
})

func contributionKey(c *Contribution) string { return join(c.Link, c.Ref) }

func contributionLink(r *ci.Repo) string {
	if r.ForgeID != 0 { // it survives a rename
		return fmt.Sprintf("%s %s %d", r.Tenant, r.Forge, r.ForgeID)
	}
	return string(r.Tenant) + " " + cmp.Or(ci.CanonicalRepo(r.URL), r.URL)
}

func (v *View) contributors(r *ci.Repo, ref string) []string {
	if c, ok := v.t.contributions.get(join(contributionLink(r), ref)); ok {
		return c.Logins
	}
	return nil
}

func (x *tx) addContributors(r *ci.Repo, ref string, commits []string, logins ...string) {
	c := &Contribution{Link: contributionLink(r), Ref: ref, Commits: commits, Updated: max(x.stamp.Cluster, 1)}
	if old, ok := x.t.contributions.get(contributionKey(c)); ok && commits == nil {
		c.Commits, c.Title, c.Author = old.Commits, old.Title, old.Author
	}
	for _, login := range slices.Concat(x.view().contributors(r, ref), logins) {
		if login != "" && len(c.Logins) < maxContributors && !slices.Contains(c.Logins, login) {
			c.Logins = append(c.Logins, login)
		}
	}
	if len(c.Logins) > 0 {
		x.t.contributions.put(contributionKey(c), c)
	}
}

// notePush records the sender of a push. It does so on delivery, because the leader
// processes several quick pushes as one. Merging into the default branch is no contribution.
func (x *tx) notePush(r *ci.Repo, d *ci.Delivery) {
	branch, ok := strings.CutPrefix(d.Ref, branchPrefix)
	if x.t.level.Level >= 4 && d.Kind == ci.DeliveryRef && ok && branch != r.DefaultBranch && strings.Trim(d.Commit, "0") != "" {
		x.addContributors(r, d.Ref, nil, d.Sender)
	}
}

const branchPrefix = "refs/heads/"

// notePull records a pull request's author and who moved its head. The pushes to its branch
// move to the pull request when it is merged, so that a reused branch starts afresh.
func (x *tx) notePull(r *ci.Repo, old, h *ci.Head) {
	p := h.Pull
	if p.Author == "" {
		return
	}
	logins, commits := []string{p.Author}, []string(nil)
	if login, ok := strings.CutPrefix(x.actor.Name, r.Forge+"/"); ok && old != nil && old.Commit != h.Commit {
		logins = append(logins, login)
	}
	if p.MergeCommit != "" {
		commits = slices.Compact([]string{h.Commit, p.MergeCommit})
	}
	if p.MergeCommit != "" && !p.Fork && (old == nil || old.Pull.MergeCommit == "") {
		logins = append(logins, x.view().contributors(r, branchPrefix+p.HeadBranch)...)
		// Another open pull request of the branch, such as a backport, still needs them.
		if !slices.ContainsFunc(x.view().Heads(r.ID), func(o *ci.Head) bool {
			return o.Pull != nil && o.Open() && !o.Pull.Fork && o.Pull.HeadBranch == p.HeadBranch
		}) {
			x.t.contributions.delete(join(contributionLink(r), branchPrefix+p.HeadBranch))
		}
	}
	x.addContributors(r, h.Ref, commits, logins...)
	x.noteTitle(r, h)
	// A stacked pull request contributes to the one that its base branch has.
	stacked := func(o *ci.Head) bool {
		return o.Pull != nil && o.Open() && !o.Pull.Fork && o.Pull.HeadBranch == p.BaseBranch
	}
	if p.MergeCommit != "" && p.BaseBranch != r.DefaultBranch && slices.ContainsFunc(x.view().Heads(r.ID), stacked) {
		x.addContributors(r, branchPrefix+p.BaseBranch, nil, x.view().contributors(r, h.Ref)...)
	}
}

// BranchContributors returns the logins that are known to have pushed to a branch other than the default one.
func (v *View) BranchContributors(r *ci.Repo, branch string) []string {
	return v.contributors(r, branchPrefix+branch)
}

// PullContributors returns the logins that are known to have opened a pull request or pushed to its branch.
func (v *View) PullContributors(r *ci.Repo, number int) []string {
	logins := v.contributors(r, ci.PullRef(number))
	if h := v.Head(r.ID, ci.PullRef(number)); h != nil && h.Pull != nil && !h.Pull.Fork && h.Pull.MergeCommit == "" {
		return slices.Concat(logins, v.BranchContributors(r, h.Pull.HeadBranch))
	}
	return logins
}

// MergedContributors returns PullContributors of the pull requests whose head or merge commit is among commits.
func (v *View) MergedContributors(r *ci.Repo, commits []string) (logins []string) {
	wanted := map[string]bool{}
	for _, commit := range commits {
		wanted[commit] = commit != ""
		for _, s := range keysUnder(v.t.contributions.indexes[contributionsByCommit], join(contributionLink(r), commit)+sep) {
			logins = append(logins, v.contributors(r, split(s)[2])...)
		}
	}
	// The push of a merge may be processed before the pull request's end, and an older release recorded no contributions.
	for _, h := range v.Heads(r.ID) {
		if h.Pull != nil && h.Pull.MergeCommit == "" && h.Pull.HeadBranch != r.DefaultBranch && wanted[h.Commit] {
			logins = append(logins, v.PullContributors(r, h.Pull.Number)...)
		}
	}
	for _, p := range v.Pulls(r) {
		if wanted[p.MergeCommit] {
			logins = append(append(logins, p.Author), v.PullContributors(r, p.Number)...)
		}
	}
	return logins
}

// MergedPulls returns the numbers of the merged pull requests whose head or merge commit is among commits.
func (v *View) MergedPulls(r *ci.Repo, commits []string) (numbers []int) {
	for _, commit := range commits {
		for _, s := range keysUnder(v.t.contributions.indexes[contributionsByCommit], join(contributionLink(r), commit)+sep) {
			number, err := strconv.Atoi(ci.PullNumber(split(s)[2]))
			if err == nil && !slices.Contains(numbers, number) {
				numbers = append(numbers, number)
			}
		}
	}
	return numbers
}
