package spec

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
)

// readWorkspace reads the keys workspace and incremental_paths into a step, or into the defaults.
func readWorkspace(p *parser, m *mapping, s *ci.Step) {
	readIncrementalPaths(p, m, s)
	n := m.at("workspace")
	if n == nil {
		return
	}
	if n.Kind == yaml.MappingNode { // as in Woodpecker and Drone
		p.errorf(n, codeType, "for the directory of the sources, use checkout.path", "workspace must be fresh, continue or incremental, not a mapping")
		return
	}
	mode, ok := p.oneOf(n, "workspace", ci.WorkspaceFresh, ci.WorkspaceContinue, ci.WorkspaceIncremental)
	s.Workspace = ""
	if ok && mode != ci.WorkspaceFresh {
		s.Workspace = mode
	}
}

func readIncrementalPaths(p *parser, m *mapping, s *ci.Step) {
	n := m.at("incremental_paths")
	if n == nil {
		return
	}
	before := p.errors
	s.IncrementalPaths = p.filter(&mapping{vals: map[string]*yaml.Node{"incremental_paths": n}}, "incremental_paths")
	includes := slices.ContainsFunc(s.IncrementalPaths, func(pattern string) bool { return !strings.HasPrefix(pattern, "!") })
	if p.errors == before && !includes {
		p.errorf(n, codeValue, `it replaces the default list, so name the sources, as in ["**/*.c", "!config.c"]`, "incremental_paths includes no file")
	}
}

// settleIncrementalPaths takes the workflow's patterns from a step that is not incremental, and refuses its own.
func settleIncrementalPaths(p *parser, m *mapping, s *ci.Step) {
	if s.Workspace == ci.WorkspaceIncremental {
		return
	}
	s.IncrementalPaths = nil
	if m.has("incremental_paths") {
		p.errorf(m.keys["incremental_paths"], codeValue, "remove it", "step %s has incremental_paths, but is not incremental", s.ID)
	}
}

// checkIncrementalPaths refuses a workflow's patterns if they apply to no step.
func checkIncrementalPaths(p *parser, workflow *mapping) {
	used := slices.ContainsFunc(p.w.Steps, func(s ci.Step) bool { return s.Workspace == ci.WorkspaceIncremental })
	if workflow.has("incremental_paths") && !used && p.errors == 0 {
		p.errorf(workflow.keys["incremental_paths"], codeValue, "add workspace: incremental, or remove it", "incremental_paths applies to no step of this workflow")
	}
}

const useFresh = "set workspace: fresh on this step"

// checkWorkspace refuses the keys that a step can have only with a fresh workspace.
func checkWorkspace(p *parser, m *mapping, s *ci.Step) {
	if s.Workspace == "" {
		return
	}
	at := func(key string) *yaml.Node { return cmp.Or(m.keys[key], m.keys["workspace"], m.node) }
	if s.Docker == ci.DockerRaw {
		p.errorf(at("docker"), codeValue, "use docker: host or private, or "+useFresh,
			"step %s cannot have docker: raw with workspace: %s: the engine would not know the path %s", s.ID, s.Workspace, ci.WorkspaceContainerPath)
	}
	if len(s.Sources) > 0 {
		p.errorf(at("sources"), codeValue, "remove sources, or "+useFresh, "step %s cannot have sources with workspace: %s", s.ID, s.Workspace)
	}
	for _, c := range s.Caches {
		if strings.HasPrefix(path.Clean(c.Path)+"/", ci.WorkspaceContainerPath+"/") {
			p.errorf(at("cache"), codeValue, "write it relative to the workspace", "the cache at %s is in the workspace of step %s", short(c.Path), s.ID)
		}
	}
}

// checkedOutFiles returns the part of a step's checkout that decides its files.
func checkedOutFiles(s *ci.Step) ci.Checkout {
	if s.Checkout.Disabled {
		return ci.Checkout{Disabled: true}
	}
	files := s.Checkout
	files.Depth = 0
	files.Path = path.Clean(files.Path)
	return files
}

// continueWorkspace gives the build step of a service the workspace that the earlier steps leave, if any does.
func continueWorkspace(step *ci.Step, earlier []ci.Step) error {
	leaving := slices.DeleteFunc(slices.Clone(earlier), func(s ci.Step) bool { return !s.LeavesWorkspace() })
	joinsPlatforms := len(step.Build.Images) > 0
	if len(leaving) == 0 || joinsPlatforms {
		return nil
	}
	if checkedOutFiles(step) == checkedOutFiles(new(baseStep())) {
		depth := step.Checkout.Depth
		step.Checkout = leaving[0].Checkout
		step.Checkout.Depth = depth
		build := *step.Build
		build.Context = path.Join(step.Checkout.Path, build.Context)
		build.Sources = slices.Clone(build.Sources)
		for i, pattern := range build.Sources {
			text := strings.TrimPrefix(pattern, "!")
			build.Sources[i] = strings.TrimSuffix(pattern, text) + path.Join(step.Checkout.Path, text)
		}
		step.Build = &build
	}
	for i := range leaving {
		if checkedOutFiles(&leaving[i]) != checkedOutFiles(step) {
			return ci.Errorf(ci.Invalid, "build continues the workspace of step %s, but has another checkout; "+
				"give both the same checkout, or set workspace: fresh on that step", leaving[i].ID)
		}
	}
	step.Workspace = ci.WorkspaceContinue
	return nil
}

// checkWorkspaceChains refuses a step whose checkout differs from that of a workspace which it continues.
func checkWorkspaceChains(p *parser) {
	var carrying []int
	kinds := map[ci.Checkout]bool{}
	for i := range p.w.Steps {
		if p.w.Steps[i].Workspace != "" {
			carrying = append(carrying, i)
			kinds[checkedOutFiles(&p.w.Steps[i])] = true
		}
	}
	if len(kinds) < 2 || p.errors > 0 {
		return
	}
	for _, i := range carrying {
		s := &p.w.Steps[i]
		for _, j := range carrying {
			earlier := &p.w.Steps[j]
			if checkedOutFiles(s) != checkedOutFiles(earlier) && earlier.Build == nil && p.order.waitsFor(i, j) {
				m := p.steps[i].m
				p.errorf(cmp.Or(m.keys["checkout"], m.node), codeValue, "give both the same checkout, or set workspace: fresh on one",
					"step %s continues the workspace of step %s, but has another checkout", writtenID(s), writtenID(earlier))
				break
			}
		}
	}
}
