package trigger

import (
	"context"
	"errors"
	"path"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/spec"
)

// withServices adds the link's service file and its build to files, and gives each service file its
// problems as warnings. A push does not run `slipway lint`, so this is where they show.
func (w *worker) withServices(ctx context.Context, commit string, files []decide.File, in *includer) ([]decide.File, *service.File, error) {
	var build serviceBuild
	workflows := map[string]*ci.Workflow{}
	own := &ci.Repo{Workflows: workflowsOf(files)}
	for _, f := range files {
		for _, name := range []string{f.Name, stem(f.Path), path.Base(f.Path), ci.ActionsPath(f.Path)} {
			if !f.Service && name != "" && own.NamesWorkflow(name, ci.RepoWorkflow{File: f.Path, Name: f.Name}) {
				workflows[name] = f.Workflow
			}
		}
	}
	for i, f := range files {
		if f.Service {
			files[i].Warnings = spec.UnreadService(f.Path, workflows).RunWarnings()
		}
	}
	for _, name := range []string{spec.ServicePath, path.Join(workflowDir, "service.yml")} {
		file := path.Join(w.repo().Dir, name)
		src, err := w.forge.ReadFile(ctx, w.repo().Name, commit, file, spec.MaxBytes)
		if errors.Is(err, forge.ErrNotFound) || errors.Is(err, forge.ErrTooLarge) || err == nil && !spec.IsService(file, src) {
			continue
		} else if err != nil {
			return nil, nil, err
		}
		problems := slices.Concat(spec.UnreadService(file, workflows), spec.LintService(src, spec.Options{File: file}, workflows),
			spec.CheckServiceNames(src, file, spec.Names{}))
		files = append(files, decide.File{Path: file, Service: true, Warnings: problems.RunWarnings()})
		if name == spec.ServicePath {
			build = newServiceBuild(ctx, file, src, in)
			files = build.apply(files)
		}
	}
	return files, build.service, nil
}

// warn returns a copy of files with the warnings that only the server can find.
func (w *worker) warn(h *ci.Head, files []decide.File) []decide.File {
	files = slices.Clone(files)
	for i, f := range files {
		if f.Workflow != nil {
			files[i].Warnings = slices.Concat(f.Warnings, w.unknownUpstreams(h, f, files))
		}
	}
	return files
}

// unknownUpstreams warns of the entries of on.workflow that name no workflow, or several.
func (w *worker) unknownUpstreams(h *ci.Head, f decide.File, files []decide.File) (warnings []ci.Warning) {
	// A fork's author must not learn the tenant's workflows. While the link's own are not
	// stored, those of the other links are not either.
	if f.Workflow.On == nil || h.Pull != nil && h.Pull.Fork || len(w.repo().Workflows) == 0 {
		return nil
	}
	for _, on := range f.Workflow.On.Workflows {
		if _, err := w.catalog(files, on, nil).Resolve(on); err != nil {
			warnings = append(warnings, ci.Warning{File: f.Path, Code: "unknown_workflow", Message: brief("on.workflow never starts: " + err.Error())})
		}
	}
	return warnings
}

// addWarnings puts a file's warnings into a skipped check, which has no run to show them.
func addWarnings(check *ci.Check, f decide.File) {
	for _, warning := range f.Warnings {
		check.Problems = append(check.Problems, ci.FileProblem{Line: warning.Line, Column: warning.Column, Message: warning.Message})
	}
	if len(check.Problems) > 0 {
		check.Message += "; warning: " + decide.Describe(decide.File{Path: f.Path, Problems: check.Problems})
	}
}

// reportWarnings records the warnings of the files that have no check.
func (w *worker) reportWarnings(c *change, files []decide.File) {
	for _, status := range decide.WarningStatuses(w.repo(), &c.head, files) {
		addWarnings(&status, find(files, status.File))
		status.Message = brief(status.Message)
		c.note("%s: %s", decide.Label(status.File), status.Message)
		if w.repo().Forge != "" {
			c.statuses = append(c.statuses, status)
		}
	}
}
