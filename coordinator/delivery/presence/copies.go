package presence

import (
	"context"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
)

// maxCopies bounds the requests of Missing. Patches have few commits, and a longer list is returned as it is.
const maxCopies = 20

const cherryPickNote = "cherry picked from commit "

// Missing returns the commits whose changes head lacks. commits are those of tip that are not in the history of head.
// A commit is not missing if head has a cherry-pick, a rebased copy or a squash of it, or the commit that it was picked from.
// Only the files that relevant selects are compared.
func Missing(ctx context.Context, r Repo, commits []forge.LogCommit, tip, head string, relevant func(path string) bool) ([]forge.LogCommit, error) {
	if len(commits) == 0 || len(commits) > maxCopies {
		return commits, nil
	}
	// A squash has only the sum of the commits.
	together, err := stateOf(ctx, r, head, tip, head, relevant)
	if err != nil || together.Arrived() {
		return nil, err
	}
	var missing []forge.LogCommit
	for _, c := range commits {
		copied, err := hasCopy(ctx, r, c, head, relevant)
		if err != nil {
			return nil, err
		}
		if !copied {
			missing = append(missing, c)
		}
	}
	onlyMerges := !slices.ContainsFunc(missing, func(c forge.LogCommit) bool { return len(c.Parents) < 2 })
	if onlyMerges {
		return nil, nil
	}
	return missing, nil
}

// stateOf returns how much head has of the commits that lead from base to tip.
func stateOf(ctx context.Context, r Repo, base, tip, head string, relevant func(string) bool) (State, error) {
	patch, err := Read(ctx, r, forge.PullRequest{BaseCommit: base, HeadCommit: tip}, relevant)
	if err != nil {
		return Absent, err
	}
	return patch.In(ctx, r, head, nil)
}

// hasCopy reports whether head has the change of one commit. After a conflict the lines differ, and only git's note relates the two.
func hasCopy(ctx context.Context, r Repo, c forge.LogCommit, head string, relevant func(string) bool) (bool, error) {
	if len(c.Parents) != 1 {
		return false, nil
	}
	state, err := stateOf(ctx, r, c.Parents[0], c.SHA, head, relevant)
	if err != nil || state.Arrived() {
		return state.Arrived(), err
	}
	added, err := r.Log(ctx, c.SHA, head)
	return slices.ContainsFunc(added.Commits, func(other forge.LogCommit) bool {
		related := strings.Contains(other.Message, cherryPickNote+c.SHA) || strings.Contains(c.Message, cherryPickNote+other.SHA)
		return related && !reverted(added.Commits, other.SHA)
	}), err
}
