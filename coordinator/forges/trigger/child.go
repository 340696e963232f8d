package trigger

import (
	"cmp"
	"context"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// maxChildDepth bounds a chain of runs that start each other, which may be a loop.
const maxChildDepth = 5

// StartChild creates the run of a trigger step. The child is never more trusted than its
// parent. Another tenant's workflow needs a protected parent and that tenant's consent.
func (s *Service) StartChild(ctx context.Context, parent *ci.Run, step string, child ci.ChildRun, key string) (ci.RunID, error) {
	depth := 1
	if parent.Trigger != nil {
		depth += parent.Trigger.Depth
	}
	tenant := cmp.Or(child.Tenant, parent.Tenant)
	switch {
	case parent.Trust == ci.TrustUntrusted:
		return "", ci.Errorf(ci.Forbidden, "an untrusted run, such as a pull request from a fork or from Dependabot, cannot start other workflows")
	case tenant != parent.Tenant && parent.Trust != ci.TrustProtected:
		return "", ci.Errorf(ci.Forbidden, "only a run of a protected ref can start a workflow of another tenant")
	case depth > maxChildDepth:
		return "", ci.Errorf(ci.Invalid, "more than %d runs have started each other in a chain", maxChildDepth)
	}
	if earlier, ok := s.cfg.Store.View().Key(tenant, key); ok {
		return ci.RunID(earlier), nil
	}
	r, err := childRepo(s.cfg.Store.View(), parent, tenant, child.Repo)
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, itemTimeout)
	defer cancel()
	ref, err := childRef(s.cfg.Store.View(), parent, r, child)
	if err != nil {
		return "", err
	}
	found, err := s.Find(ctx, Lookup{
		Tenant: tenant, URL: r.URL, Dir: r.Dir, Ref: ref, Workflow: child.Workflow, LinkedOnly: true, Sender: parent.CreatedBy.Name,
		parent: parent,
	})
	if reconcile.Temporary(err) {
		return "", ci.Errorf(ci.Unavailable, "%w", err)
	}
	if err != nil {
		return "", err
	}
	req := found.Request
	if req.Source.Ref != "" && req.Source.Ref == parent.Source.Ref && req.Source.SHA == parent.Source.SHA {
		req.Source.Branch = parent.Source.Branch // the ref of a pull request does not name it
	}
	if parent.Trust != ci.TrustProtected && req.Trust == ci.TrustProtected {
		req.Trust, found.includer.trust = ci.TrustMember, ci.TrustMember
	}
	file := parse(ctx, found.File, found.Text, found.includer)
	if err := cmp.Or(found.includer.outage, found.includer.remoteOutage); err != nil {
		return "", ci.Errorf(ci.Unavailable, "%w", err)
	}
	if req.Workflow = file.Workflow; req.Workflow == nil {
		return "", ci.Errorf(ci.Invalid, "%s:%d: %s", found.File, file.Problems[0].Line, file.Problems[0].Message)
	}
	if req.Workflow, err = found.WithBuild(req.Workflow); err != nil {
		return "", err
	}
	req.Warnings = append(req.Warnings, file.Warnings...)
	if !req.Workflow.Dispatch && req.Workflow.Actions != nil {
		return "", ci.Errorf(ci.Conflict, "%s does not list workflow_dispatch under on, so only events start it", found.File)
	} else if !req.Workflow.Dispatch {
		return "", ci.Errorf(ci.Conflict, "%s says on.dispatch: false, so only events start it", found.File)
	}
	req.Actor, req.Key, req.Params, req.Upstream = parent.CreatedBy, key, child.Params, parent
	req.Trigger.Event, req.Trigger.Upstream, req.Trigger.Step, req.Trigger.Depth = ci.OnStep, parent.ID, step, depth
	req.Trigger.ParallelTest = parent.ParallelTest()
	req.NoCache = parent.NoCache
	inheritEvent(&req, parent)
	res, err := s.cfg.Submitter.Submit(ctx, req)
	return res.Run, err
}

// inheritEvent gives a child of its parent's commit the parent's pr and run.previous_sha. Otherwise a condition on
// those would skip a test in the child, and the parent would pass without it. An Actions workflow has its own event.
func inheritEvent(child *submit.Request, parent *ci.Run) {
	sameRepo := linkOf(parent) != "" && (child.Trigger.Repo == linkOf(parent) || child.Source.Repo == parent.Source.Repo)
	sameCommit := sameRepo && child.Source.SHA == parent.Source.SHA
	if !sameCommit || child.Workflow.Actions != nil {
		return
	}
	child.Trigger.PullRequest = parent.Trigger.PullRequest
	child.Trigger.BaseBranch = parent.Trigger.BaseBranch
	child.Trigger.PreviousSHA = parent.Trigger.PreviousSHA
}

func linkOf(r *ci.Run) ci.RepoID {
	if r == nil || r.Trigger == nil {
		return ""
	}
	return r.Trigger.Repo
}

// childRef returns the revision at which a trigger step runs a workflow of a link. Without a ref, that is the parent's
// commit in its own repository, and "" for the default branch of another.
func childRef(v *state.View, parent *ci.Run, r *ci.Repo, child ci.ChildRun) (string, error) {
	own := parent.Source
	sameRepo := linkOf(parent) == r.ID || (own.Repo != "" && links.Matches(v, r, own.Repo))
	if own.Repo == "" && own.Archive != "" { // a work tree without an origin
		sameRepo = child.Repo == "" && r.Tenant == parent.Tenant
	}
	switch {
	case child.Ref != "" || !sameRepo:
		return child.Ref, nil
	case own.Archive != "" && (own.Dirty || own.SHA == ""):
		return "", ci.Errorf(ci.Invalid, "%s lacks this run's local changes, so %s cannot run on them; "+
			"push them, or run that workflow by itself with `slipway run %[2]s --local`", r.Name, child.Workflow)
	default:
		return own.SHA, nil
	}
}

// parentHead returns the parent's commit if a trigger step names that, or the parent's own branch or tag, in a link of
// the parent's repository. The branch may have moved since, and the child must test what the parent may release or merge.
// It returns nil otherwise. parent may be nil.
func parentHead(parent *ci.Run, r *ci.Repo, rev string) *ci.Head {
	if linkOf(parent) == "" || (linkOf(parent) != r.ID && parent.Source.Repo != r.URL) {
		return nil
	}
	own := parent.Source
	head := &ci.Head{Ref: own.Ref, Commit: own.SHA}
	branch := forge.BranchPrefix + own.Branch
	switch {
	case own.Ref == "" || rev == "":
		return nil
	case rev == own.SHA:
		return head
	case parent.Promotion() != nil: // its release may be far behind the branch
		return nil
	case rev == own.Ref, rev == own.Tag:
		return head
	case rev != own.Branch && rev != branch:
		return nil
	case !ci.IsMergeTestRef(own.Ref):
		head.Ref = branch
	}
	return head
}

// childRepo returns the link that a trigger step means: the named one, the parent's own, or
// the only one. A link that the parent's tenant may not use counts as absent.
func childRepo(v *state.View, parent *ci.Run, tenant ci.TenantID, name string) (*ci.Repo, error) {
	found := slices.DeleteFunc(v.ReposOf(tenant), func(r *ci.Repo) bool {
		return tenant != parent.Tenant && !slices.Contains(r.Upstreams, parent.Tenant) ||
			name != "" && name != string(r.ID) && !links.Matches(v, r, name)
	})
	if i := slices.IndexFunc(found, func(r *ci.Repo) bool { return parent.Trigger != nil && r.ID == parent.Trigger.Repo }); i >= 0 {
		return found[i], nil
	}
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		return nil, ci.Errorf(ci.Invalid, "tenant %s has several linked repositories: name one with repo, by its URL or its link's id", tenant)
	case tenant != parent.Tenant:
		return nil, ci.Errorf(ci.NotFound, "tenant %s has no such linked repository with %s as an upstream; see `slipway repo link --help`", tenant, parent.Tenant)
	default:
		return nil, ci.Errorf(ci.NotFound, "tenant %s has no such linked repository: link it with `slipway repo link`", tenant)
	}
}
