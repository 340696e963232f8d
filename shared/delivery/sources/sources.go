// Package sources decides which files of a repository a service is made from. Triggers, sandboxes,
// approvals and `slipway affected` all ask Of.
package sources

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/moby/patternmatcher"
	"github.com/moby/patternmatcher/ignorefile"

	"github.com/slipway-ci/slipway/shared/base/glob"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// Project is a directory with a .slipway, at one commit. Paths start at the repository's root.
type Project struct {
	// Dir is empty or "." at the root.
	Dir string
	// Service is nil without a valid service file.
	Service *service.File
	// Workflows are the valid workflows, by file.
	Workflows map[string]*ci.Workflow
	// Includes are the files of the repository that the workflows include.
	Includes []string
	// Read returns a regular file, or nil if there is none.
	Read func(file string) ([]byte, error)
	// ChildDir returns the linked directory whose workflow a trigger step starts: "." for the root, and ""
	// for another repository. If it is nil, only a step without `repo` and `tenant` stays in the repository.
	ChildDir func(*ci.ChildRun) string
}

const (
	reasonIgnoreFile   = "its .dockerignore"
	reasonNoDockerfile = "may be read, because the Dockerfile is missing or a symbolic link"
)

// Set holds the sources of a project. The nil Set has every file. It is safe for concurrent use.
type Set struct {
	mu    sync.Mutex // a PatternMatcher compiles its patterns on first use
	rules []rule
}

type rule struct {
	// root is the file or directory that holds all matches. It is "." for the whole repository.
	root    string
	reason  string
	matches func(file string) bool // nil for everything in root
}

// Of returns a project's sources: its directory, the files that its configuration reads, its Dockerfiles,
// and either the declared `sources` or the build contexts less .dockerignore. It fails only if Read does.
func Of(p Project) (*Set, error) {
	s := &Set{}
	dir := path.Clean(p.Dir)
	s.add(dir, "in its directory", nil)
	if dir == "." {
		return s, nil
	}
	for _, file := range p.Includes {
		s.add(file, "included by a workflow", nil)
	}
	file := cmp.Or(p.Service, &service.File{})
	for _, name := range file.Sources() {
		s.add(path.Join(dir, name), "listed under files", nil)
	}
	for _, pattern := range file.SourcePaths {
		s.add(Root(pattern), "listed under sources as "+pattern, glob.NewFilter(glob.Trees, []string{pattern}).Match)
	}
	for _, name := range slices.Sorted(maps.Keys(p.Workflows)) {
		s.addStepSources(name, p.Workflows[name])
	}
	for _, name := range p.Releasing() {
		including := p.releasedPaths(name)
		if len(including) > 0 {
			s.add(".", "matches paths in "+path.Base(name), glob.NewFilter(glob.Paths, including).Match)
		}
	}
	for _, b := range p.builds() {
		err := s.addBuild(p, b, !file.OnlySources)
		if err != nil {
			return nil, err
		}
	}
	for _, name := range p.Releasing() { // `sources` does not confine the builds of a child
		err := s.addBuilds(p, p.withChildren(p.Workflows[name].Steps), p.builds())
		if err != nil {
			return nil, err
		}
	}
	return s, nil
}

func (s *Set) add(root, reason string, matches func(string) bool) {
	s.rules = append(s.rules, rule{path.Clean(root), reason, matches})
}

func (s *Set) addInputs(inputs Inputs, reason string) {
	for _, root := range inputs.roots() {
		s.add(root, reason, func(file string) bool { return inputs.Selects(file) || inputs.Reaches(file) })
	}
}

// addStepSources adds the files that the steps of a workflow declare as their inputs.
func (s *Set) addStepSources(file string, w *ci.Workflow) {
	seen := map[string]bool{}
	for i := range w.Steps {
		step := &w.Steps[i]
		key := fmt.Sprintf("%q %q %t %t", step.Sources, step.IfChanged, step.Checkout.Submodules, step.Checkout.NoLFS)
		if seen[key] {
			continue
		}
		seen[key] = true
		where := " of step " + step.ID + " in " + path.Base(file)
		if len(step.Sources) > 0 {
			inputs := InputsOf(step.Sources, step.Checkout)
			s.addInputs(inputs, "a source"+where)
			s.add(".", "configures the checkout"+where, inputs.Configures)
		}
		s.addChangeFilter(step, "matches if_changed"+where)
	}
}

// addChangeFilter adds what a step's if_changed names. A pattern for the whole repository, such
// as **/*.go, narrows the directory's sources and names no others.
func (s *Set) addChangeFilter(step *ci.Step, reason string) {
	filter := InputsOf(step.IfChanged, step.Checkout)
	for _, root := range filter.roots() {
		if root != "." {
			s.add(root, reason, filter.Selects)
		}
	}
}

// Releasing returns the files of the workflows that produce the project's results, in order: the
// release workflow, or all of them if there is none.
func (p Project) Releasing() (files []string) {
	link := &ci.Repo{}
	for file, w := range p.Workflows {
		link.Workflows = append(link.Workflows, ci.RepoWorkflow{File: file, Name: w.Name})
	}
	for _, w := range link.Workflows {
		if p.Service == nil || p.Service.Release == nil || link.NamesWorkflow(p.Service.Release.Workflow, w) {
			files = append(files, w.File)
		}
	}
	slices.Sort(files)
	return files
}

// releasedPaths returns the including patterns in the push filter of a service's release workflow.
func (p Project) releasedPaths(file string) []string {
	on := p.Workflows[file].On
	if p.Service == nil || p.Service.Release == nil || on == nil || on.Push == nil {
		return nil
	}
	paths := on.Push.Paths
	ignoresOnly := len(paths) > 1 && paths[0] == "**" && p.Workflows[file].Actions != nil // how paths-ignore is stored
	if ignoresOnly {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(paths), func(pattern string) bool { return strings.HasPrefix(pattern, "!") })
}

// build is a context from the repository's root, a Dockerfile relative to it, and the stage to build.
type build struct{ context, dockerfile, target string }

// buildOf returns a build whose context is relative to dir.
func buildOf(dir string, b *ci.Build) build {
	return build{path.Join(dir, b.Context), b.Dockerfile, b.Target}
}

func (p Project) builds() (list []build) {
	if p.Service != nil && p.Service.Build != nil {
		list = append(list, buildOf(p.Dir, p.Service.Build))
	}
	for _, file := range p.Releasing() {
		for _, step := range p.Workflows[file].Steps {
			if step.Build == nil {
				continue
			}
			b := buildOf(".", step.Build)
			if !slices.Contains(list, b) {
				list = append(list, b)
			}
		}
	}
	return list
}

func (s *Set) addBuild(p Project, b build, withContext bool) error {
	dockerfile := path.Join(b.context, cmp.Or(b.dockerfile, "Dockerfile"))
	fixed, _, computed := strings.Cut(dockerfile, "${{")
	if computed {
		s.add(path.Dir(fixed+"x"), "may be read by a build with a computed path", nil)
		if withContext {
			s.add(b.context, "in its build context", nil)
		}
		return nil
	}
	s.add(dockerfile, "its Dockerfile", nil)
	text, err := p.Read(dockerfile)
	if err == nil && text == nil && b.dockerfile == "" {
		dockerfile = path.Join(b.context, "dockerfile")
		s.add(dockerfile, "its Dockerfile", nil)
		text, err = p.Read(dockerfile)
	}
	if err != nil {
		return err
	}
	if text == nil && withContext {
		// It may be a symbolic link to any file. With `sources`, the builder refuses a link that leaves them.
		s.add(".", reasonNoDockerfile, nil)
	}
	var ignore []byte
	for _, name := range []string{dockerfile + ".dockerignore", path.Join(b.context, ".dockerignore")} {
		s.add(name, reasonIgnoreFile, nil)
		ignore, err = p.Read(name)
		if err != nil {
			return err
		}
		if ignore != nil {
			break
		}
	}
	if withContext {
		s.add(b.context, "in its build context", notIgnored(b.context, ignore))
	}
	return nil
}

// notIgnored applies a .dockerignore with Docker's own library. An invalid one excludes nothing: the build reports it.
func notIgnored(context string, ignore []byte) func(string) bool {
	patterns, err := ignorefile.ReadAll(bytes.NewReader(ignore))
	if err != nil {
		return nil
	}
	matcher, err := patternmatcher.New(patterns)
	if err != nil {
		return nil
	}
	return func(file string) bool {
		file = strings.TrimPrefix(file, context+"/")
		ignored, err := matcher.MatchesOrParentMatches(file)
		// An ignored path may be a submodule, of which an exception brings a part back.
		partly := slices.ContainsFunc(patterns, func(p string) bool { return strings.HasPrefix(p, "!"+file+"/") })
		return err != nil || !ignored || partly
	}
}

// Why says why a changed path is a source, or returns "" if it is none.
func (s *Set) Why(file string) string {
	if s == nil {
		return "in its repository"
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.rules {
		// Git reports a directory only if it is a submodule or a symbolic link.
		above := strings.HasPrefix(r.root+"/", file+"/")
		below := r.root == "." || strings.HasPrefix(file, r.root+"/")
		if above || (below && (r.matches == nil || r.matches(file))) {
			return r.reason
		}
	}
	return ""
}

// Has reports whether a changed path is a source.
func (s *Set) Has(file string) bool { return s.Why(file) != "" }

// Root returns the part of a pattern before the first element with a wildcard, or ".".
func Root(pattern string) string {
	at := strings.IndexAny(pattern, `*?[{\`)
	if at < 0 {
		return pattern
	}
	return path.Dir(pattern[:at] + "x")
}

// Confine returns a service's release workflow with its build steps limited to the declared sources.
func Confine(w *ci.Workflow, dir string, f *service.File) *ci.Workflow {
	visible := f.BuildSources(dir)
	if visible == nil {
		return w
	}
	confined := *w
	confined.Steps = slices.Clone(w.Steps)
	for i, step := range confined.Steps {
		if step.Build != nil {
			b := *step.Build
			b.Sources = visible
			confined.Steps[i].Build = &b
		}
	}
	return &confined
}
