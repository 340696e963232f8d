package trigger

import (
	"cmp"
	"context"
	"path"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/sources"
)

// This file makes sure that the filters of a workflow know its inputs, or that a warning says which they lack.

// uploadCheckTimeout is shorter than an agent's call, so that a slow forge causes a warning and no stalled step.
const uploadCheckTimeout = 8 * time.Second

// addInputs gives each workflow the inputs that are no sources of its link, and warns of those that its filters miss.
func (c *fileCache) addInputs() error {
	gaps := sources.Gaps{Project: c.project, List: c.list}
	for i := range c.files {
		f := &c.files[i]
		if f.Workflow == nil {
			continue
		}
		own, err := sources.OfWorkflow(c.project, f.Workflow)
		if err != nil {
			return err
		}
		f.Reads = own.Has
		for _, gap := range gaps.OfFile(f.Workflow, c.sourcesOf(*f)) {
			f.Warnings = append(f.Warnings, ci.Warning{File: f.Path, Code: sources.CodeUnwatched, Message: brief(gap)})
		}
	}
	return nil
}

// sourcesOf returns the test for the files whose change starts a workflow without `paths`.
func (c *fileCache) sourcesOf(f decide.File) func(string) bool {
	return func(file string) bool { return c.sources.Has(file) || (f.Reads != nil && f.Reads(file)) }
}

// changesChild reports whether changed paths may alter the workflows that a trigger step waits for.
func (c *fileCache) changesChild(step *ci.Step, changed []string) bool {
	children := c.project.Children([]ci.Step{*step})
	defines := func(file string) bool {
		return slices.Contains(children, file) || slices.Contains(c.project.Includes, file)
	}
	return len(children) > 0 && slices.ContainsFunc(changed, defines)
}

// childDir implements sources.Project.ChildDir for a link.
func childDir(v *state.View, link *ci.Repo, child *ci.ChildRun) string {
	parent := &ci.Run{Tenant: link.Tenant, Trigger: &ci.Trigger{Repo: link.ID}}
	r, err := childRepo(v, parent, cmp.Or(child.Tenant, link.Tenant), child.Repo)
	if err != nil || r.URL != link.URL {
		return ""
	}
	return path.Clean(r.Dir)
}

// UploadWarnings names the inputs of uploaded steps whose change would not run their uploader.
// Filters are applied before any step runs, so they cannot know these inputs.
func (s *Service) UploadWarnings(ctx context.Context, r *ci.Run, uploader string, steps []ci.Step) (warnings []ci.Warning) {
	link := s.cfg.Store.View().Repo(linkOf(r))
	if link == nil || !sources.DeclareInputs(steps) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, uploadCheckTimeout)
	defer cancel()
	gaps, err := s.uploadGaps(ctx, link, r, uploader, steps)
	if err != nil {
		gaps = append(gaps, "cannot check that a change in the sources of the steps that "+uploader+" uploads starts a run: "+err.Error())
	}
	for _, gap := range gaps {
		warnings = append(warnings, ci.Warning{File: r.Trigger.File, Code: sources.CodeUnwatched, Message: brief(gap)})
	}
	return warnings
}

func (s *Service) uploadGaps(ctx context.Context, link *ci.Repo, r *ci.Run, uploader string, steps []ci.Step) ([]string, error) {
	v := s.cfg.Store.View()
	unread := fileCache{project: sources.Project{Dir: link.Dir}}
	if len(unread.filtersOf(v, r, uploader)) == 0 { // spares the forge
		return nil, nil
	}
	files, err := s.filesAt(ctx, link, r.Source.SHA)
	if err != nil {
		return nil, err
	}
	gaps := sources.Gaps{Project: files.project, List: files.list}
	return gaps.OfUpload(steps, files.filtersOf(v, r, uploader))
}

// filtersOf returns the filters that decide whether a step runs: its run's, and those of the link's runs that led to that.
func (c *fileCache) filtersOf(v *state.View, r *ci.Run, step string) []sources.Filter {
	isSource := c.sourcesOf(find(c.files, r.Trigger.File))
	filters := slices.Concat(sources.EventFilters(c.project, r.Workflow, isSource), sources.StepFilters(r.Workflow, step))
	upstream := v.Run(r.Trigger.Upstream)
	switch {
	case linkOf(upstream) == r.Trigger.Repo:
		return append(filters, c.filtersOf(v, upstream, r.Trigger.Step)...)
	case r.Trigger.Upstream != "" || r.Promotion() != nil:
		return append(filters, sources.SourcesFilter(c.project, isSource)...)
	}
	return filters
}
