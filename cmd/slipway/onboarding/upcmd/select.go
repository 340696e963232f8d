package upcmd

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/onboarding/compose"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/worktree"
	"github.com/slipway-ci/slipway/shared/onboarding/project"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/spec"
)

// selection is what the working directory stands for: one project, or the services below it.
type selection struct {
	dir   *worktree.Directory
	files []string
	homes []string // the directories with a service file

	plans   []*plan
	several bool // the output is a list, also of one service
}

// sample matches the directories whose services do not belong to the directory above them.
var sample = regexp.MustCompile(`(^|/)(testdata|fixtures|examples?|vendor|node_modules)/`)

// selectPlans reads the working directory. It refuses one that cannot be built, or that has several meanings.
func selectPlans(ctx context.Context, o options) (*selection, error) {
	dir, err := worktree.Open(ctx)
	if err != nil {
		return nil, err
	}
	source, err := dir.Source(ctx, false)
	if err != nil {
		return nil, err
	}
	s := &selection{dir: dir, files: source.Files}
	for _, name := range s.files {
		home := path.Dir(path.Dir(name))
		if name == path.Join(home, spec.ServicePath) && s.hasServiceFile(home) {
			s.homes = append(s.homes, home)
		}
	}
	home, err := s.projectDir()
	if err != nil {
		return nil, err
	}
	below := s.below(home)
	for _, other := range below {
		if file := s.serviceFile(other); file != nil && file.Service == o.service && !o.all {
			return s, s.add(ctx, o, other)
		}
	}
	if o.all || (len(below) > 0 && !s.isService(home)) {
		return s, s.addAll(ctx, o, home)
	}
	return s, s.addProject(ctx, o, home)
}

func (s *selection) full(name string) string { return filepath.Join(s.dir.Root, name) }

func (s *selection) serviceText(home string) []byte {
	text, _ := os.ReadFile(s.full(path.Join(home, spec.ServicePath))) // the plan reports an unreadable file
	return text
}

func (s *selection) hasServiceFile(home string) bool {
	text := s.serviceText(home)
	return text != nil && spec.IsService(spec.ServicePath, text)
}

// serviceFile returns nil for an invalid file.
func (s *selection) serviceFile(home string) *service.File {
	file, _ := spec.ParseService(s.serviceText(home), spec.Options{File: path.Join(home, spec.ServicePath)})
	return file
}

// below returns the services in a directory's subdirectories.
func (s *selection) below(dir string) []string {
	return slices.DeleteFunc(slices.Clone(s.homes), func(home string) bool {
		return home == dir || !within(home, dir) || sample.MatchString(strings.TrimPrefix(home, dir+"/")+"/")
	})
}

// building returns the services elsewhere whose build context is a directory.
func (s *selection) building(dir string) []string {
	return slices.DeleteFunc(slices.Clone(s.homes), func(home string) bool {
		file := s.serviceFile(home)
		return home == dir || file == nil || file.Build == nil || path.Join(home, file.Build.Context) != dir
	})
}

// projectDir returns the nearest directory with a service file or a project, from the working
// directory up to the root of its work tree. Without one it returns the working directory.
func (s *selection) projectDir() (string, error) {
	here := s.dir.Path
	if len(s.below(here)) > 0 {
		return here, nil
	}
	dir := here
	for {
		fsys := os.DirFS(s.full(dir))
		_, err := fs.Stat(fsys, spec.ServicePath)
		if err == nil || project.HasMisnamedService(fsys) || project.IsRoot(fsys) || compose.Find(s.full(dir)) != "" {
			break
		}
		if dir == "." {
			return here, nil
		}
		dir = path.Dir(dir)
	}
	hint := project.Hint(os.DirFS(s.full(here)))
	switch {
	case dir == here:
	case len(s.below(dir)) > 0 && !s.isService(dir): // all services deploy only from their root
		return here, nil
	case hint != "":
		return "", cli.Usagef("cannot tell which project to deploy:\n  this directory, which has %s: run `slipway init` here first\n"+
			"  %s: run `slipway up` there", hint, s.full(dir))
	}
	return dir, nil
}

// isService reports whether a directory is a service of its own, apart from those below it.
func (s *selection) isService(dir string) bool {
	if s.hasServiceFile(dir) {
		return true
	}
	below := s.below(dir)
	converted := func(home string) bool { return strings.HasPrefix(string(s.serviceText(home)), compose.Header) }
	if len(s.building(dir)) > 0 || slices.ContainsFunc(below, converted) {
		return false
	}
	own := slices.DeleteFunc(slices.Clone(s.files), func(name string) bool {
		return slices.ContainsFunc(below, func(home string) bool { return within(name, home) })
	})
	found := project.Inspect(os.DirFS(s.full(dir)), s.dir.Below(own, dir), nil, project.Options{})
	return found.Dockerfile != "" || (found.Recipe != nil && found.Port() != 0)
}

func (s *selection) add(ctx context.Context, o options, home string) error {
	p, err := newPlan(ctx, s.dir, home, o)
	if err != nil {
		return err
	}
	s.plans = append(s.plans, p)
	return nil
}

func (s *selection) addProject(ctx context.Context, o options, home string) error {
	guessed := !s.hasServiceFile(home)
	if users := s.building(home); guessed && len(users) > 0 && o.service == "" {
		return cli.Usagef("cannot tell which service to deploy: the service files in %s build this directory; "+
			"run `slipway up` there, or name a new service with --service", strings.Join(users, ", "))
	}
	composeFile := compose.Find(s.full(home))
	if guessed && composeFile != "" && !s.isService(home) && !project.IsRoot(os.DirFS(s.full(home))) {
		return cli.Usagef("cannot deploy %s directly; run `slipway init` in %s, which writes its service files", composeFile, s.full(home))
	}
	err := s.add(ctx, o, home)
	if err != nil && guessed && composeFile != "" {
		return fmt.Errorf("%w\nhint: `slipway init` converts %s", err, composeFile)
	} else if err != nil {
		return err
	}
	p := s.plans[0]
	if home != s.dir.Path {
		p.notes = slices.Insert(p.notes, 0, "the project is the parent directory "+s.full(home))
	}
	if below := s.below(home); len(below) > 0 {
		p.notes = append(p.notes, "the services in "+strings.Join(below, ", ")+" are not deployed; --all deploys them")
	}
	if guessed && composeFile != "" {
		p.warnings = append(p.warnings, "the services and settings of "+composeFile+" are not used; `slipway init` converts them")
	}
	return nil
}

func (s *selection) addAll(ctx context.Context, o options, dir string) error {
	homes := s.below(dir)
	if s.hasServiceFile(dir) {
		homes = append(homes, dir)
	}
	switch {
	case len(homes) == 0:
		return cli.Usagef("cannot use --all: there is no %s in or below %s", spec.ServicePath, s.full(dir))
	case o.port != 0:
		return cli.Usagef("cannot use --port with service files; set deploy.port in them")
	}
	s.several = true
	var names []string
	for _, home := range homes {
		if err := s.add(ctx, options{}, home); err != nil {
			return err
		}
		p := s.plans[len(s.plans)-1]
		if i := slices.Index(names, p.name); i >= 0 {
			return cli.Usagef("cannot deploy %s twice: both %s and %s describe it", p.name, s.plans[i].file, p.file)
		}
		names = append(names, p.name)
	}
	if o.service != "" {
		return cli.Usagef("cannot use --service %s: the services here are %s", o.service, strings.Join(names, ", "))
	}
	return nil
}

// inOrder puts each service after its peers. Of services that call each other, one that is not public comes first.
func inOrder(plans []*plan, environment string) []*plan {
	if len(plans) == 1 {
		return plans
	}
	var ordered []*plan
	visited := map[*plan]bool{}
	var visit func(p *plan)
	visit = func(p *plan) {
		if visited[p] {
			return
		}
		visited[p] = true
		for _, peer := range p.own.For(environment).Config.Peers {
			i := slices.IndexFunc(plans, func(other *plan) bool { return other.name == peer.Target() })
			sameEnvironment := peer.Environment == "" || peer.Environment == environment
			if i >= 0 && peer.URL == "" && sameEnvironment {
				visit(plans[i])
			}
		}
		for _, name := range compose.DependsOn(p.serviceYAML) { // so that they too follow their peers
			if i := slices.IndexFunc(plans, func(other *plan) bool { return other.name == name }); i >= 0 {
				visit(plans[i])
			}
		}
		ordered = append(ordered, p)
	}
	for _, p := range plans {
		if p.own.For(environment).Config.Public {
			visit(p)
		}
	}
	for _, p := range plans {
		visit(p)
	}
	return afterDependencies(ordered)
}

// afterDependencies moves the services of a Compose depends_on before their dependent. That order takes precedence over peers.
func afterDependencies(plans []*plan) (ordered []*plan) {
	visited := map[*plan]bool{}
	var visit func(p *plan)
	visit = func(p *plan) {
		if visited[p] {
			return
		}
		visited[p] = true
		dependencies := compose.DependsOn(p.serviceYAML)
		for _, other := range plans {
			if slices.Contains(dependencies, other.name) {
				visit(other)
			}
		}
		ordered = append(ordered, p)
	}
	for _, p := range plans {
		visit(p)
	}
	return ordered
}
