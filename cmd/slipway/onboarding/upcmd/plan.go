package upcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/worktree"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/onboarding/project"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/spec"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// plan is what `slipway up` builds and deploys. Its paths start at the root of the upload.
type plan struct {
	contents map[string][]byte // of the service file's `files`

	name string
	file string        // where the service file is, or would be
	own  *service.File // nil without a service file
	// buildYAML is submitted as the workflow, and serviceYAML is deployed.
	buildYAML, serviceYAML string

	project    *project.Project // nil if only the run knows the Dockerfile
	upload     worktree.Upload
	submodules bool // the build checks them out

	notes, warnings []string
	setUp           []string // how to create the secrets of a generated service file

	tenant string  // known after the check
	run    *pb.Run // the passed build
}

// newPlan reads the project in one directory of a work tree. It refuses one that cannot be built.
func newPlan(ctx context.Context, dir *worktree.Directory, home string, o options) (*plan, error) {
	p := &plan{file: path.Join(home, spec.ServicePath), upload: worktree.Upload{Tree: dir.Tree}}
	if err := p.readServiceFile(o); err != nil {
		return nil, err
	}
	if p.own != nil && p.own.Build == nil && p.own.Release != nil {
		if err := p.useReleaseBuild(home); err != nil {
			return nil, err
		}
	}
	build := &ci.Build{}
	if p.own != nil && p.own.Build != nil {
		build = p.own.Build
		p.buildYAML = cmp.Or(p.buildYAML, p.serviceYAML)
		w, problems := spec.Parse([]byte(p.buildYAML), spec.Options{File: p.file})
		if problems.Err() != nil {
			return nil, problems.Errors()
		}
		p.submodules = w.Steps[0].Checkout.Submodules
	}
	source, err := dir.Source(ctx, p.submodules)
	if err != nil {
		return nil, err
	}
	if expr.HasTemplate(build.Context + build.Dockerfile) { // only the run knows what it needs
		p.upload.Files = source.Files
		p.reportOmissions(source, ".")
		return p, nil
	}
	top, err := p.selectFiles(source, path.Join(home, build.Context), build.Dockerfile)
	if err == nil {
		err = p.inspect(o, home, top, source)
	}
	if err != nil {
		return nil, err
	}
	p.reportOmissions(source, top)
	return p, nil
}

func (p *plan) readServiceFile(o options) error {
	full := filepath.Join(p.upload.Tree.Root, p.file)
	text, err := os.ReadFile(full)
	home := filepath.Dir(filepath.Dir(full))
	switch {
	case errors.Is(err, fs.ErrNotExist) && project.HasMisnamedService(os.DirFS(home)):
		return cli.Usagef("cannot use %s: `slipway up` and pushes read only %s; rename it", project.MisnamedService, spec.ServicePath)
	case errors.Is(err, fs.ErrNotExist) || err == nil && !spec.IsService(p.file, text):
		p.name = cmp.Or(o.service, project.Name(filepath.Base(home)))
		return service.CheckName("service", p.name)
	case err != nil:
		return fmt.Errorf("cannot read the service file: %w", err)
	}
	file, problems := spec.ParseService(text, spec.Options{File: p.file})
	switch {
	case file == nil:
		return problems
	case o.service != "" && o.service != file.Service:
		return cli.Usagef("cannot use --service %s: %s describes %s", o.service, p.file, file.Service)
	case o.port != 0:
		return cli.Usagef("cannot use --port with a service file; set deploy.port in %s", p.file)
	}
	p.name, p.own, p.serviceYAML = file.Service, file, string(text)
	p.contents, err = serviceview.Contents(full, file)
	return err
}

// inspect finds or generates the Dockerfile of a build context, and generates the texts that the service file does not provide.
func (p *plan) inspect(o options, home, top string, source *worktree.Source) error {
	tree := p.upload.Tree
	dir, files := filepath.Join(tree.Root, top), tree.Below(p.upload.Files, top)
	choices := project.OptionsOf(p.own, home, top)
	choices.Siblings = project.Siblings(os.DirFS(tree.Root), source.Files, top)
	if choices.Build.Dockerfile != "" {
		files = append(files, choices.Build.Dockerfile)
	}
	p.project = project.Inspect(project.ContextFS(os.DirFS(tree.Root), top), files, tree.Below(source.Tracked, top), choices)
	p.warnings = p.project.Warnings
	unused := path.Join(choices.Home, "Dockerfile")
	if p.project.Dockerfile == "" && slices.Contains(files, unused) {
		return cli.Usagef("cannot build %s: the Dockerfile's path starts at the build context; add `dockerfile: %s` to build in %s",
			p.name, unused, p.file)
	}
	if _, err := os.Stat(filepath.Join(dir, "Dockerfile")); err == nil && p.project.Dockerfile == "" {
		return cli.Usagef("cannot build %s: git ignores its Dockerfile, so it would not be uploaded", dir)
	}
	if recipe := p.project.Recipe; recipe != nil {
		p.upload.Generated = map[string]string{path.Join(top, "Dockerfile"): recipe.Dockerfile}
		p.notes = append(p.notes, "there is no Dockerfile, so this build uses the one that `slipway init` would write")
		p.notes = append(p.notes, recipe.Notes...)
		if !slices.Contains(files, ".dockerignore") {
			p.upload.Generated[path.Join(top, ".dockerignore")] = recipe.Dockerignore
			p.notes = append(p.notes, recipe.IgnoreNotes...)
		}
	} else if p.project.Dockerfile == "" {
		return cli.Usagef("cannot build %s: %s", dir, p.project.Refusal("write a Dockerfile"))
	}
	if p.buildYAML == "" {
		p.buildYAML = p.project.BuildOnly(p.name)
	}
	if p.own == nil {
		s, err := p.project.Service(project.ServiceOptions{Name: p.name, Port: int(o.port)})
		if err != nil {
			return err
		}
		p.serviceYAML = s.Text
		p.setUp = s.SetUp
	}
	return nil
}

// explain adds the remedy for an error whose cause is something that the plan guessed.
func (p *plan) explain(err error) error {
	var hint string
	switch known, _ := errors.AsType[*ci.Error](err); {
	case known != nil && known.Field == "service" && p.own == nil:
		hint = "the name comes from the directory; choose another with --service"
	case known != nil && known.Field == ci.FieldSecret && len(p.setUp) > 0:
		hint = strings.Join(p.setUp, "; ")
	case !strings.Contains(err.Error(), "and not on port"):
		return err
	case p.own == nil:
		hint = "make the application listen on the port in PORT, or name its port with EXPOSE or --port"
	default:
		hint = "make the application listen on the port in PORT, or change deploy.port in " + p.file
	}
	if exit, ok := errors.AsType[*cli.ExitError](err); ok {
		return &cli.ExitError{Code: exit.Code, Err: fmt.Errorf("%w\nhint: %s", exit.Err, hint)}
	}
	return fmt.Errorf("%w\nhint: %s", err, hint)
}
