package trigger

import (
	"context"
	"errors"
	"path"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/sources"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/spec"
)

// serviceBuild is the key `build` of a link's service file at one commit. The zero value is its absence.
type serviceBuild struct {
	// file is the service file, read as a workflow.
	file decide.File
	text []byte
	// into names the workflow that gets the build step. If it is empty, the file runs by itself.
	into string
	link *ci.Repo
	// service is the parsed file, also without the key. It is nil if the file is invalid.
	service *service.File
}

// newServiceBuild reads the text of the service file at a path of the repository.
func newServiceBuild(ctx context.Context, file string, text []byte, in *includer) serviceBuild {
	f, _ := spec.ParseService(text, spec.Options{File: file}) // withServices reports the problems
	b := serviceBuild{service: f, text: text, link: in.link}
	if !spec.HasBuild(text) {
		return b
	}
	b.file = parse(ctx, file, text, in)
	b.file.Service, b.file.ProtectedPushes = false, true
	if f != nil && b.file.Workflow != nil && b.file.Workflow.On == nil {
		b.into = f.Release.Workflow
	}
	return b
}

// readServiceBuild reads the service file of the commit whose workflows an includer serves.
func readServiceBuild(ctx context.Context, in *includer) (serviceBuild, error) {
	own, file := in.revisions[spec.Include{}], path.Join(in.link.Dir, spec.ServicePath)
	text, err := own.client.ReadFile(ctx, own.repo, own.commit, file, spec.MaxBytes)
	if errors.Is(err, forge.ErrNotFound) || errors.Is(err, forge.ErrTooLarge) {
		return serviceBuild{}, nil
	} else if err != nil {
		return serviceBuild{}, links.Explain("repo", err)
	}
	return newServiceBuild(ctx, file, text, in), nil
}

// standalone reports whether the service file is a workflow of its own. An invalid one is, so that its check fails.
func (b serviceBuild) standalone() bool { return b.file.Path != "" && b.into == "" }

// complete limits the builds of the workflow in a file to the service's sources and adds the build step, if that is the release workflow.
func (b serviceBuild) complete(file string, w *ci.Workflow) (*ci.Workflow, error) {
	if w == nil || b.service == nil || b.service.Release == nil || file == b.file.Path {
		return w, nil
	}
	if !b.link.NamesWorkflow(b.service.Release.Workflow, ci.RepoWorkflow{File: file, Name: w.Name}) {
		return w, nil
	}
	w = sources.Confine(w, b.link.Dir, b.service)
	if b.into == "" {
		return w, nil
	}
	return spec.WithBuild(w, b.file.Workflow)
}

// apply returns a commit's files with the build. The last of them is the service file.
func (b serviceBuild) apply(files []decide.File) []decide.File {
	if last := len(files) - 1; b.standalone() {
		if b.file.Workflow != nil {
			b.file.Warnings = files[last].Warnings
		}
		files[last] = b.file
		return files
	}
	b.link = &ci.Repo{Dir: b.link.Dir, Workflows: workflowsOf(files)} // those of this commit
	for i, f := range files {
		var err error
		if files[i].Workflow, err = b.complete(f.Path, f.Workflow); err != nil {
			files[i].Problems = []ci.FileProblem{{Message: brief(err.Error())}}
		}
	}
	return files
}
