package report

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
)

const maxListedSandboxes = 30

// sandboxInChange returns the sandbox of a pull request with the section about its change.
func (g *gatherer) sandboxInChange(ctx context.Context, pullRequest int) sandboxResult {
	res := g.sandbox(pullRequest)
	res.Change = g.changeSection(ctx, state.PullOf(g.repo, pullRequest))
	return res
}

// changeSection renders where a change can be tried, and what its pull request depends on.
func (g *gatherer) changeSection(ctx context.Context, id state.PullID) string {
	v := g.view
	var b strings.Builder
	graph := state.GraphOf(v)
	if !graph.Head(id).Open() { // its comment no longer follows its dependencies; a promotion's gate does
		return ""
	}
	change := graph.Change(id)
	if len(change.Bases) > 0 {
		for _, front := range graph.FrontEnds(change) { // the URLs are built from validated names only
			fmt.Fprintf(&b, "- Open %s with this change: <%s>\n", code(front.Service), front.URL)
		}
		for _, s := range change.Sandboxes[:min(len(change.Sandboxes), maxListedSandboxes)] {
			from := graph.Name(state.PullOf(v.Repo(s.Repo), s.PullRequest))
			fmt.Fprintf(&b, "- %s comes from %s: %s\n", code(s.Key.Service), code(from), s.State)
		}
		if len(change.Sandboxes) > maxListedSandboxes {
			fmt.Fprintf(&b, "- and %d more sandboxes\n", len(change.Sandboxes)-maxListedSandboxes)
		}
	}
	for _, d := range graph.On(id) {
		switch {
		case d.Warning:
			fmt.Fprintf(&b, "- ⚠️ %s\n", code(d.Problem))
		case d.Problem != "":
			fmt.Fprintf(&b, "- ❌ %s\n", code(d.Problem))
		default:
			b.WriteString(g.dependencyLine(ctx, graph, d.Pull))
		}
	}
	cycle := graph.Cycle(id, graph.On(id))
	if cycle != "" {
		fmt.Fprintf(&b, "- ❌ The dependencies form a cycle: %s. Remove one of these `Depends-On` lines.\n", code(cycle))
	}
	if b.Len() == 0 {
		return ""
	}
	return "#### Change\n\n" + b.String() + "\n"
}

func (g *gatherer) dependencyLine(ctx context.Context, graph state.Graph, id state.PullID) string {
	p, err := g.readDependency(ctx, graph, id)
	line := "Depends on " + code(graph.Name(id))
	switch {
	case errors.Is(err, forge.ErrNotFound):
		return "- ❌ " + line + ", which was not found. Check the number in the `Depends-On` line.\n"
	case err != nil:
		return "- " + line + ", which Slipway could not read\n"
	case p.Open:
		return "- " + line + ", which must be merged first\n"
	case p.Merged:
		return "- " + line + ", which is merged\n"
	}
	return "- " + line + ", which was closed without a merge\n"
}

// readDependency asks the forge only if the state has no head: the pull request ended long ago, or does not exist.
func (g *gatherer) readDependency(ctx context.Context, graph state.Graph, id state.PullID) (forge.PullRequest, error) {
	h := graph.Head(id)
	if h != nil {
		return forge.PullRequest{Open: h.Open(), Merged: h.Pull.MergeCommit != ""}, nil
	}
	repoLinks := graph.Links(id)
	if len(repoLinks) == 0 {
		return forge.PullRequest{}, forge.ErrNotFound
	}
	client, err := g.cfg.Links.Client(ctx, repoLinks[0])
	if err != nil {
		return forge.PullRequest{}, err
	}
	pulls, ok := client.(forge.Hosted)
	if !ok {
		return forge.PullRequest{}, forge.ErrNotFound
	}
	return pulls.PullRequest(ctx, repoLinks[0].Name, id.Number)
}
