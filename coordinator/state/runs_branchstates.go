package state

import (
	"path"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/runs/branchstate"
	"github.com/slipway-ci/slipway/shared/ci"
)

// BranchState is the state of a workflow on a branch.
type BranchState struct {
	branchstate.State
	Branch    string
	IsDefault bool
	// Removed means that the default branch no longer has the workflow's file. State is then empty.
	Removed bool
}

// usualDefaultBranches are assumed for a repository without a link.
var usualDefaultBranches = []string{"main", "master"}

// DefaultBranchState returns the state of one of WorkflowsOf on the default branch of its repository.
func DefaultBranchState(v *View, tenant ci.TenantID, key ci.WorkflowKey) BranchState {
	latest := v.t.firstListed(workflowPrefix(tenant, key))
	if latest == nil {
		return BranchState{}
	}
	link := linkOfWorkflow(v, latest)
	if link != nil {
		return BranchStateOf(v, latest, link.DefaultBranch)
	}
	var newest BranchState
	for _, branch := range usualDefaultBranches {
		s := BranchStateOf(v, latest, branch)
		if s.Current != nil && (newest.Current == nil || s.Current.ID > newest.Current.ID) {
			newest = s
		}
	}
	return newest
}

// BranchStateOf returns the state of r's workflow on a branch. The runs that clients have submitted count only where
// a link has started none.
func BranchStateOf(v *View, r *ci.Run, branch string) BranchState {
	key := r.WorkflowKey()
	link := linkOfWorkflow(v, r)
	s := BranchState{Branch: branch, IsDefault: slices.Contains(usualDefaultBranches, branch)}
	if link != nil {
		s.IsDefault = branch == link.DefaultBranch
		prefix := workflowBranchPrefix(r.Tenant, key, branch, true)
		linked := v.t.firstListed(prefix)
		if linked != nil {
			s.Removed = s.IsDefault && HasRemovedWorkflow(link, linked.Trigger.File)
			if !s.Removed {
				s.State = branchstate.Decide(v.t.listedUnder(prefix), s.IsDefault)
			}
			return s
		}
	}
	s.State = branchstate.Decide(v.t.listedUnder(workflowBranchPrefix(r.Tenant, key, branch, false)), false)
	return s
}

// HasRemovedWorkflow reports whether the default branch of a link lacks a file that has been one of its workflows.
func HasRemovedWorkflow(link *ci.Repo, file string) bool {
	isServiceFile := path.Base(file) == "service.yaml" // it can build, but links do not list it
	listed := slices.ContainsFunc(link.Workflows, func(w ci.RepoWorkflow) bool { return w.File == file })
	return !listed && !isServiceFile
}

func (t *tables) firstListed(prefix string) *ci.Run {
	for r := range t.listedUnder(prefix) {
		return r
	}
	return nil
}

// linkOfWorkflow returns the link of a run's repository and directory, also if a client or a former link has started the run.
func linkOfWorkflow(v *View, r *ci.Run) *ci.Repo {
	name := ci.RepoName(r.Source, nil) // far cheaper to compare than the location
	isOwn := func(link *ci.Repo) bool {
		sameNames := link != nil && link.Dir == r.Directory() && ci.RepoName(ci.Source{Repo: link.URL}, nil) == name
		return sameNames && ci.SameRepoLocation(link.URL, r.Source.Repo)
	}
	own := LinkOf(v, r)
	if isOwn(own) {
		return own
	}
	for _, link := range v.ReposOf(r.Tenant) {
		if isOwn(link) {
			return link
		}
	}
	return nil
}

// CommitRunOf returns ci.Run.CommitRun for a new run. repeated is the run that it repeats, which may be archived, or nil.
func CommitRunOf(v *View, r, repeated *ci.Run) (order ci.RunID) {
	branch := branchstate.BranchOf(r)
	if branch == "" || r.Source.SHA == "" || branchstate.IsAtTip(r) {
		return ""
	}
	if repeated != nil {
		order = repeated.CommitOrder()
	}
	filter := RunFilter{SHA: r.Source.SHA, Branch: r.Source.Branch}
	v.MatchingRuns(func(t ci.TenantID) bool { return t == r.Tenant }, filter, "", func(earlier *ci.Run) bool {
		sameSource := (earlier.Trigger == nil) == (r.Trigger == nil) && ci.SameRepoLocation(earlier.Source.Repo, r.Source.Repo)
		if !sameSource || branchstate.BranchOf(earlier) != branch {
			return true
		}
		order = max(order, earlier.CommitOrder())
		return false
	})
	return order
}
