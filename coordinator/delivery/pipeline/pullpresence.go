package pipeline

import (
	"context"
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/delivery/presence"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// linkHistory is the presence.Repo of a link.
type linkHistory struct {
	h    pullHistory
	link *ci.Repo
}

// Log implements presence.Repo.
func (l linkHistory) Log(ctx context.Context, base, head string) (forge.Log, error) {
	return l.h.log(ctx, l.link, base, head)
}

// Contains implements presence.Repo.
func (l linkHistory) Contains(ctx context.Context, commit, ancestor string) (bool, error) {
	return l.h.contains(ctx, l.link, commit, ancestor)
}

// Changes implements presence.Repo.
func (l linkHistory) Changes(ctx context.Context, base, head string) (forge.Changes, error) {
	return ask(ctx, l.h, l.link, fmt.Sprintln("changes", base, head), func(ctx context.Context, client forge.Forge) (forge.Changes, error) {
		return client.Changes(ctx, l.link.Name, base, head)
	})
}

// ReadFile implements presence.Repo. The forge's client caches files.
func (l linkHistory) ReadFile(ctx context.Context, commit, path string) ([]byte, error) {
	client, err := l.h.s.cfg.Client(ctx, l.link)
	if err != nil {
		return nil, err
	}
	return client.ReadFile(ctx, l.link.Name, commit, path, forge.MaxFileSize)
}

// trackedPull finds the changes of one pull request in the commits of a link.
type trackedPull struct {
	linkHistory
	pr forge.PullRequest
	// merges are the commits that have all of its changes.
	merges []string
	inputs inputs
}

func (h pullHistory) track(graph state.Graph, link *ci.Repo, pr forge.PullRequest, of inputs) trackedPull {
	t := trackedPull{linkHistory: linkHistory{h, link}, pr: pr, inputs: of}
	if pr.MergeCommit != "" {
		t.merges = append(t.merges, pr.MergeCommit)
	}
	record := graph.DependentPull(state.PullOf(link, pr.Number))
	if record != nil {
		for _, l := range record.Landings {
			t.merges = append(t.merges, l.Commit)
		}
	}
	if pr.HeadCommit != "" && pr.HeadCommit != pr.BaseCommit {
		t.merges = append(t.merges, pr.HeadCommit) // for a merge by hand
	}
	t.merges = slices.Compact(t.merges)
	return t
}

// in returns how much of the pull request a commit has. The empty commit has nothing.
func (t trackedPull) in(ctx context.Context, commit string) (presence.State, error) {
	if commit == "" {
		return presence.Absent, nil
	}
	subject := fmt.Sprintln(t.pr.Number, t.pr.BaseCommit, t.pr.HeadCommit, t.inputs)
	patch, err := ask(ctx, t.h, t.link, "patch "+subject, func(ctx context.Context, _ forge.Forge) (*presence.Patch, error) {
		if t.pr.HeadCommit == "" { // the pull request was deleted, so only history can find it
			return &presence.Patch{}, nil
		}
		relevant, err := t.h.selects(ctx, t.link, t.inputs)
		if err != nil {
			return nil, err
		}
		return presence.Read(ctx, t, t.pr, relevant)
	})
	if err != nil {
		return presence.Absent, err
	}
	return ask(ctx, t.h, t.link, fmt.Sprintln("presence", subject, commit, t.merges), func(ctx context.Context, _ forge.Forge) (presence.State, error) {
		return patch.In(ctx, t, commit, t.merges)
	})
}

// mayDiffer reports whether two commits differ in a file of the pull request. It saves the comparison of most pull requests.
func (t trackedPull) mayDiffer(ctx context.Context, base, head string) (bool, error) {
	if base == "" || base == head {
		return base != head, nil
	}
	own, err := t.h.pullChanges(ctx, t.link, t.pr)
	if err != nil {
		return false, err
	}
	changed, err := t.Changes(ctx, base, head)
	return own.Incomplete || presence.Overlap(own, changed), err
}
