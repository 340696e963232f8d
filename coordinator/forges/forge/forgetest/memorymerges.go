package forgetest

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
)

var _ interface {
	forge.TestMerger
	forge.TreeComparer
} = (*Memory)(nil)

// update changes a pull request and returns the event for that.
func (m *Memory) update(repo string, number int, action string, change func(*memoryRepo, *forge.PullRequest)) forge.Event {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.repos[repo]
	p := &r.pulls[number-1]
	change(r, p)
	p.Updated = time.Now()
	return m.pullEvent(r, *p, action)
}

// Review approves the head of a pull request or requests changes.
func (m *Memory) Review(repo string, number int, login string, approve bool) forge.Event {
	return m.update(repo, number, forge.ActionReviewed, func(r *memoryRepo, p *forge.PullRequest) {
		review := forge.Review{Author: m.user(login), Commit: p.HeadCommit, Approved: approve, Submitted: time.Now().Truncate(time.Second)}
		r.reviews[number] = append(r.reviews[number], review)
	})
}

// Retarget changes the base branch of a pull request.
func (m *Memory) Retarget(repo string, number int, base string) forge.Event {
	return m.update(repo, number, forge.ActionEdited, func(r *memoryRepo, p *forge.PullRequest) {
		p.BaseBranch, p.BaseCommit = base, r.refs[forge.BranchPrefix+base]
		r.retargets[number] = append(r.retargets[number], time.Now().Truncate(time.Second))
	})
}

// Describe sets the description of a pull request.
func (m *Memory) Describe(repo string, number int, body string) forge.Event {
	return m.update(repo, number, forge.ActionEdited, func(_ *memoryRepo, p *forge.PullRequest) { p.Body = body })
}

// Label sets the labels of a pull request.
func (m *Memory) Label(repo string, number int, labels ...string) forge.Event {
	return m.update(repo, number, "labeled", func(_ *memoryRepo, p *forge.PullRequest) { p.Labels = labels })
}

// AddPusher makes the forge remember that a user has pushed to a pull request.
func (m *Memory) AddPusher(repo string, number int, login string) {
	m.update(repo, number, "", func(r *memoryRepo, _ *forge.PullRequest) { r.pushers[number] = append(r.pushers[number], login) })
}

// RequireUpToDate sets the rule that a pull request must contain the head of its base branch.
func (m *Memory) RequireUpToDate(repo string, on bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.repos[repo].upToDate = on
}

// Reviews implements forge.Merges.
func (m *Memory) Reviews(ctx context.Context, repo string, number int) ([]forge.Review, error) {
	return request(ctx, m, "Reviews", repo, func(r *memoryRepo) ([]forge.Review, error) { return slices.Clone(r.reviews[number]), nil })
}

// Contributors implements forge.Merges. The commits of a Memory belong to no account.
func (m *Memory) Contributors(ctx context.Context, _ string, _ int) ([]string, error) {
	return nil, m.enter(ctx, "Contributors")
}

// TeamMember implements forge.Merges. A Memory has no teams.
func (m *Memory) TeamMember(ctx context.Context, _, _, _ string) (bool, error) {
	return false, m.enter(ctx, "TeamMember")
}

// CommitStates implements forge.Merges.
func (m *Memory) CommitStates(ctx context.Context, repo, commit string) (map[string]forge.State, error) {
	return request(ctx, m, "CommitStates", repo, func(r *memoryRepo) (map[string]forge.State, error) {
		states := map[string]forge.State{}
		for _, s := range r.statuses[commit] {
			switch s.State {
			case forge.StatePending, forge.StateRunning:
				states[s.Name] = forge.StatePending
			case forge.StateSuccess, forge.StateSkipped:
				states[s.Name] = forge.StateSuccess
			default:
				states[s.Name] = forge.StateFailure
			}
		}
		return states, nil
	})
}

// PushCredentials implements forge.Merges.
func (m *Memory) PushCredentials(ctx context.Context, repo string) (forge.Credentials, error) {
	return m.CloneCredentials(ctx, repo)
}

// Retargets implements forge.PullHistory.
func (m *Memory) Retargets(ctx context.Context, repo string, number int) ([]time.Time, error) {
	return request(ctx, m, "Retargets", repo, func(r *memoryRepo) ([]time.Time, error) { return slices.Clone(r.retargets[number]), nil })
}

// Pushers implements forge.PullHistory.
func (m *Memory) Pushers(ctx context.Context, repo string, p forge.PullRequest) ([]string, error) {
	return request(ctx, m, "Pushers", repo, func(r *memoryRepo) ([]string, error) {
		return slices.Compact(slices.Sorted(slices.Values(r.pushers[p.Number]))), nil
	})
}

// PushedBefore implements forge.PullHistory. A Memory does not record the order of pushes and comments.
func (m *Memory) PushedBefore(context.Context, string, forge.PullRequest, forge.Comment) (bool, error) {
	return false, nil
}

// Outdated implements forge.Merges.
func (m *Memory) Outdated(ctx context.Context, repo string, p forge.PullRequest) (bool, error) {
	return request(ctx, m, "Outdated", repo, func(r *memoryRepo) (bool, error) { return r.outdated(p), nil })
}

func (r *memoryRepo) outdated(p forge.PullRequest) bool {
	base := r.refs[forge.BranchPrefix+p.BaseBranch]
	return r.upToDate && r.mergeBase(base, p.HeadCommit) != base
}

// merged returns a new commit with the changes of head on top of base. There are no conflicts.
func (m *Memory) merged(r *memoryRepo, base, head string) string {
	changes := map[string]string{}
	for _, path := range r.diff(r.mergeBase(base, head), head).Paths {
		changes[path] = r.commits[head].files[path]
	}
	return m.commit(r, base, changes)
}

// TestMerge implements forge.TestMerger for a clone URL. Unlike git, it gives a new commit each time.
func (m *Memory) TestMerge(ctx context.Context, url string, t forge.TestMerge) (string, error) {
	repo, _ := forge.RepoFromURL("https://forge.test", url)
	return request(ctx, m, "TestMerge", repo, func(r *memoryRepo) (string, error) {
		if r.mergeBase(t.Base, t.Head) == t.Base {
			return t.Head, nil
		}
		return m.merged(r, t.Base, t.Head), nil
	})
}

// Merge implements forge.Merges. The commit has one parent, however squash is set.
func (m *Memory) Merge(ctx context.Context, repo string, number int, head string, _ bool) error {
	return m.Squash(ctx, repo, number, head, fmt.Sprint("Merge pull request #", number), "")
}

// Rebase implements forge.Merges. It gives one commit.
func (m *Memory) Rebase(ctx context.Context, repo string, number int, head string) error {
	return m.Squash(ctx, repo, number, head, "Change files", "")
}

// SameTree implements forge.TreeComparer for a clone URL.
func (m *Memory) SameTree(ctx context.Context, url, a, b string) (bool, error) {
	repo, _ := forge.RepoFromURL("https://forge.test", url)
	return request(ctx, m, "SameTree", repo, func(r *memoryRepo) (bool, error) { return maps.Equal(r.commits[a].files, r.commits[b].files), nil })
}

// MergesTo implements forge.TreeComparer for a clone URL.
func (m *Memory) MergesTo(ctx context.Context, url string, t forge.TestMerge, commit string) (bool, error) {
	merged, err := m.TestMerge(ctx, url, t)
	if err != nil {
		return false, err
	}
	return m.SameTree(ctx, url, merged, commit)
}

// Squash implements forge.Merges.
func (m *Memory) Squash(ctx context.Context, repo string, number int, head, subject, body string) error {
	_, err := request(ctx, m, "Merge", repo, func(r *memoryRepo) (bool, error) {
		p, err := r.pull(number)
		if err != nil || !p.Open || p.HeadCommit != head || r.outdated(p) {
			return false, fmt.Errorf("%w: pull request %d is not mergeable", forge.ErrInvalid, number)
		}
		ref := forge.BranchPrefix + p.BaseBranch
		commit := r.commits[m.merged(r, r.refs[ref], head)]
		commit.Message = subject + "\n\n" + body
		p.Open, p.Merged, p.MergeCommit, p.Updated = false, true, commit.SHA, time.Now()
		p.MergedAt = p.Updated
		r.commits[commit.SHA], r.refs[ref], r.pulls[number-1] = commit, commit.SHA, p
		return true, nil
	})
	return err
}
