package trigger

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// downstream starts the workflow that waited for the run d.Run to finish.
func (w *worker) downstream(ctx context.Context, d *ci.Delivery) error {
	err := w.follow(ctx, d)
	_, refused := errors.AsType[refusal](err)
	if refused {
		d.Outcome = append(d.Outcome, path.Base(d.File)+": not started: "+brief(err.Error()))
	} else if err != nil {
		return err
	}
	return w.advance(ctx, ci.System, &state.AdvanceRepo{Delivery: d})
}

// follow returns a refusal if d.File does not follow the run. The default branch says
// what the file follows. It runs the upstream run's commit if that is of its repository.
func (w *worker) follow(ctx context.Context, d *ci.Delivery) error {
	up, err := w.upstreamRun(ctx, d.Run)
	if err != nil {
		return err
	}
	source := w.view().Repo(up.Trigger.Repo)
	if source == nil {
		return refusal("the repository of the upstream run is no longer linked")
	}
	head, err := w.currentDefault(ctx)
	if err != nil {
		return err
	}
	files, err := w.workflows(ctx, head)
	if err != nil {
		return err
	}
	if err := w.follows(files, d, up); err != nil {
		return err
	}
	effect := key(w.id, "workflow", string(d.Run), strconv.FormatUint(d.Seq, 10))
	if decide.SameRepository(source, w.repo()) {
		head = &ci.Head{Ref: up.Source.Ref, Commit: up.Source.SHA}
		// An earlier leader may have started the run already.
		if _, started := w.view().Key(w.repo().Tenant, effect); !started && finishedAs(d, ci.RunPassed) {
			if newer := w.overtaking(up, find(files, d.File)); newer != nil {
				return refusal(fmt.Sprintf("run %s has started on the newer commit %s", newer.ID, short(newer.Source.SHA)))
			}
		}
	}
	return w.startAt(ctx, d, head, ci.OnWorkflow, effect, func(on *ci.Triggers, req *submit.Request) bool {
		req.Upstream = up
		return len(on.Workflows) > 0
	})
}

// upstreamRun finds a run of the link's tenant or of a tenant that may start its workflows.
func (w *worker) upstreamRun(ctx context.Context, id ci.RunID) (*ci.Run, error) {
	if r := w.view().Run(id); r != nil {
		return r, nil
	}
	for _, tenant := range append([]ci.TenantID{w.repo().Tenant}, w.repo().Upstreams...) {
		if r, err := w.cfg.Archived(ctx, tenant, id); err == nil || ci.KindOf(err) != ci.NotFound {
			return r, err
		}
	}
	return nil, refusal("the upstream run was deleted")
}

// finishedAs reads the upstream run's result from the delivery, because a retry may have
// changed the run since.
func finishedAs(d *ci.Delivery, s ci.RunState) bool {
	return strings.HasSuffix(d.Event, " "+string(s))
}

// follows returns a refusal unless an on.workflow entry of d.File names the workflow of up.
func (w *worker) follows(files []decide.File, d *ci.Delivery, up *ci.Run) error {
	why := "the file is invalid or no longer has this trigger"
	f := find(files, d.File)
	if f.Workflow == nil || f.Workflow.On == nil {
		return refusal(why)
	}
	for _, on := range f.Workflow.On.Workflows {
		if cmp.Or(on.Tenant, w.repo().Tenant) != up.Tenant || !slices.ContainsFunc(on.States, func(s ci.RunState) bool { return finishedAs(d, s) }) {
			continue
		}
		found, err := w.catalog(files, on, up).Resolve(on)
		switch {
		case err == nil && found.Link.ID == up.Trigger.Repo && found.File == up.Trigger.File:
			return nil
		case on.Workflow != up.Workflow.Name:
		case err != nil:
			why = err.Error()
		default:
			why = fmt.Sprintf("it follows %s of %s", path.Base(found.File), found.Link)
		}
	}
	return refusal(why)
}

// catalog returns the workflows that an entry may name. files are those of the link's
// default branch. up, if not nil, proves that its own workflow exists, even if it is only
// on another protected ref or its link has not recorded its workflows yet.
func (w *worker) catalog(files []decide.File, on ci.WorkflowTrigger, up *ci.Run) decide.Catalog {
	v, own := w.view(), w.repo()
	c := decide.Catalog{Own: own, Named: func(r *ci.Repo, name string) bool { return links.Matches(v, r, name) }}
	tenant := cmp.Or(on.Tenant, own.Tenant)
	if tenant != own.Tenant && !slices.Contains(own.Upstreams, tenant) {
		return c
	}
	for _, stored := range v.ReposOf(tenant) {
		r := *stored
		if r.ID == own.ID {
			r.Workflows = workflowsOf(files)
		}
		if up != nil && r.ID == up.Trigger.Repo {
			r.Workflows = slices.DeleteFunc(slices.Clone(r.Workflows), func(o ci.RepoWorkflow) bool { return o.File == up.Trigger.File })
			r.Workflows = append(r.Workflows, ci.RepoWorkflow{File: up.Trigger.File, Name: up.Workflow.Name})
		}
		c.Links = append(c.Links, &r)
	}
	return c
}

// workflowsOf lists the workflows among files. An invalid file counts, so that an error
// in it does not redirect its followers to another repository.
func workflowsOf(files []decide.File) (all []ci.RepoWorkflow) {
	for _, f := range files {
		if !f.Service {
			all = append(all, ci.RepoWorkflow{File: f.Path, Name: cmp.Or(f.Name, stem(f.Path))})
		}
	}
	return all
}

// maxOvertaking bounds the runs that overtaking examines.
const maxOvertaking = 200

// overtaking returns a run of f that followed a later, passed run of up's workflow on
// another commit of the same ref. Builds can finish out of order, and the older commit
// must not be deployed last.
func (w *worker) overtaking(up *ci.Run, f decide.File) (newer *ci.Run) {
	v, tenant, seen := w.view(), w.repo().Tenant, 0
	if h := v.Head(w.id, up.Source.Ref); h != nil && h.Commit == up.Source.SHA {
		return nil
	}
	filter := state.RunFilter{Workflow: f.Workflow.Name, Branch: up.Source.Branch}
	v.MatchingRuns(func(t ci.TenantID) bool { return t == tenant }, filter, "", func(r *ci.Run) bool {
		t := r.Trigger
		if t != nil && t.Repo == w.id && t.File == f.Path && t.Event == ci.OnWorkflow && t.Upstream > up.ID &&
			r.Source.Ref == up.Source.Ref && r.Source.SHA != up.Source.SHA {
			later := v.Run(t.Upstream)
			if later != nil && later.State == ci.RunPassed && later.Trigger.Repo == up.Trigger.Repo && later.Trigger.File == up.Trigger.File {
				newer = r
			}
		}
		seen++
		return newer == nil && r.ID > up.ID && seen < maxOvertaking
	})
	return newer
}

// currentDefault asks the forge for the commit of the default branch.
func (w *worker) currentDefault(ctx context.Context) (*ci.Head, error) {
	ref := forge.BranchPrefix + w.repo().DefaultBranch
	commit, err := w.forge.Commit(ctx, w.repo().Name, ref)
	return &ci.Head{Ref: ref, Commit: commit.SHA}, err
}
