// Package newservice works out how a commit of a linked repository becomes a service. It uses
// the repository's own files, and derives the missing ones as `slipway up` does.
package newservice

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/onboarding/project"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/spec"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// Options are the user's choices for a repository without a service file.
type Options struct {
	Service string
	Port    int
	// Exposed is the build's output of that name, or "" before the build.
	Exposed string
}

// File is a file that the service uses.
type File struct {
	Path, Text string
	Generated  bool
}

// Plan is what a commit builds and deploys.
type Plan struct {
	Name string
	// Files starts with the service file, if there is or can be one.
	Files []File
	Notes []string
	// Refusal says why the commit cannot become a service. The fields below are then unset.
	Refusal string
	// Own reports that the repository has the service file.
	Own bool

	Service *service.File
	// Build is the workflow that builds the image. It is nil if the repository's files are
	// complete: their release workflow then runs, as for a push.
	Build *ci.Workflow
}

// New plans a commit. An error means that the repository could not be read.
func New(repo Repository, name, dir string, o Options) (*Plan, error) {
	src, p := &source{repo: repo}, &Plan{}
	p.Name = cmp.Or(o.Service, project.Name(strings.TrimSuffix(path.Base(path.Join(name, dir)), ".git")))
	if err := p.fill(src, dir, o); err != nil {
		p.Refusal, p.Service, p.Build = err.Error(), nil, nil
	}
	return p, src.err
}

func (p *Plan) fill(src *source, dir string, o Options) error {
	file := path.Join(dir, spec.ServicePath)
	text := src.read(file)
	if p.Own = text != nil && spec.IsService(file, text); p.Own {
		p.Files = []File{{Path: file, Text: string(text)}}
		if err := p.parse(); err != nil {
			return err
		}
		p.Name = p.Service.Service
	} else if project.HasMisnamedService(directory{src, dir}) {
		return fmt.Errorf("cannot use %s: Slipway reads only %s; rename it", project.MisnamedService, spec.ServicePath)
	} else if err := service.CheckName("service", p.Name); err != nil {
		return err
	}
	build, buildYAML := &ci.Build{}, ""
	switch {
	case p.Own && p.Service.Build != nil:
		build, buildYAML = p.Service.Build, string(text)
	case p.Own && p.Service.Release != nil:
		p.Notes = append(p.Notes, "the workflow "+p.Service.Release.Workflow+" builds the release")
		return nil
	}
	top := path.Join(dir, build.Context)
	if expr.HasTemplate(build.Context + build.Dockerfile) { // only the run knows what it needs
		return nil
	} else if build.Dockerfile != "" {
		return p.addOwn(src, path.Join(top, build.Dockerfile))
	}
	found, err := p.inspect(src, dir, top)
	if err == nil && !p.Own {
		err = p.derive(found, file, o)
	}
	if err != nil || buildYAML != "" && found.Recipe == nil {
		return err
	}
	return p.planBuild(found, file, top, cmp.Or(buildYAML, found.BuildOnly(p.Name)))
}

// parse reads the service file, which is the first of the plan's files.
func (p *Plan) parse() error {
	var problems spec.Problems
	if p.Service, problems = spec.ParseService([]byte(p.Files[0].Text), spec.Options{File: p.Files[0].Path}); p.Service == nil {
		return problems.Errors()
	}
	return nil
}

func (p *Plan) addOwn(src *source, name string) error {
	text := src.read(name)
	if text != nil {
		p.Files = append(p.Files, File{Path: name, Text: string(text)})
	} else if !slices.Contains(src.all(), name) { // the build follows a symbolic link
		return fmt.Errorf("cannot build %s: the commit has no file %s", p.Name, name)
	}
	return nil
}

// inspect finds or generates the Dockerfile of a build context.
func (p *Plan) inspect(src *source, dir, top string) (*project.Project, error) {
	files := src.below(top)
	options := project.OptionsOf(p.Service, dir, top)
	options.Siblings = project.Siblings(directory{src, "."}, src.all(), top)
	found := project.Inspect(directory{src, top}, files, files, options)
	p.Notes = append(p.Notes, found.Warnings...)
	switch recipe := found.Recipe; {
	case src.exceeded():
		return nil, fmt.Errorf("cannot derive the files from at most %d sources of %d MiB; run `slipway init` in a clone, and commit them",
			maxReads, maxBytes>>20)
	case recipe != nil:
		p.Files = append(p.Files, File{path.Join(top, "Dockerfile"), recipe.Dockerfile, true})
		p.Notes = append(p.Notes, recipe.Notes...)
		if !slices.Contains(files, ".dockerignore") {
			p.Files = append(p.Files, File{path.Join(top, ".dockerignore"), recipe.Dockerignore, true})
			p.Notes = append(p.Notes, recipe.IgnoreNotes...)
		}
		return found, nil
	case found.Dockerfile == "":
		return nil, fmt.Errorf("cannot build %s: %s", p.Name, found.Refusal("commit a Dockerfile"))
	}
	return found, p.addOwn(src, path.Join(top, found.Dockerfile))
}

// derive generates the service file.
func (p *Plan) derive(found *project.Project, file string, o Options) error {
	options := project.ServiceOptions{Name: p.Name, Port: o.Port}
	for text := range strings.SplitSeq(o.Exposed, ",") {
		if port, err := strconv.Atoi(text); err == nil {
			options.Exposed = append(options.Exposed, port)
		}
	}
	s, err := found.Service(options)
	if err != nil {
		return err
	}
	p.Files, p.Notes = slices.Insert(p.Files, 0, File{file, s.Text, true}), slices.Concat(p.Notes, s.Notes, s.SetUp)
	if s.Port == 0 {
		p.Notes = append(p.Notes, "the files name no port, so the service gets one that the built image exposes")
	}
	return p.parse()
}

// planBuild parses the build of a service file as a workflow, and gives it the generated files.
func (p *Plan) planBuild(found *project.Project, file, top, text string) error {
	w, problems := spec.Parse([]byte(text), spec.Options{File: file})
	if err := problems.Err(); err != nil {
		return err
	}
	if p.Build = w; found.Recipe == nil {
		return nil
	}
	for i := range w.Steps {
		build := w.Steps[i].Build
		build.GeneratedDockerfile = found.Recipe.Dockerfile
		if slices.ContainsFunc(p.Files, func(f File) bool { return f.Path == path.Join(top, ".dockerignore") }) {
			build.GeneratedIgnore = found.Recipe.Dockerignore
		}
	}
	return nil
}
