package spec

import (
	"cmp"
	"path"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
)

// readWorkspace sets the workspace of a step, or of the defaults, if the mapping has the key.
func readWorkspace(p *parser, m *mapping, s *ci.Step) {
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

// checkWorkspaceChains refuses a step whose checkout differs from that of a workspace which it continues.
func checkWorkspaceChains(p *parser) {
	files := func(s *ci.Step) ci.Checkout {
		if s.Checkout.Disabled {
			return ci.Checkout{Disabled: true}
		}
		return ci.Checkout{Submodules: s.Checkout.Submodules, LFS: s.Checkout.LFS, Path: path.Clean(s.Checkout.Path)}
	}
	var carrying []int
	kinds := map[ci.Checkout]bool{}
	for i := range p.w.Steps {
		if p.w.Steps[i].Workspace != "" {
			carrying = append(carrying, i)
			kinds[files(&p.w.Steps[i])] = true
		}
	}
	if len(kinds) < 2 || p.errors > 0 {
		return
	}
	for _, i := range carrying {
		s := &p.w.Steps[i]
		for _, j := range carrying {
			earlier := &p.w.Steps[j]
			if files(s) != files(earlier) && earlier.Build == nil && p.order.waitsFor(i, j) {
				m := p.steps[i].m
				p.errorf(cmp.Or(m.keys["checkout"], m.node), codeValue, "give both the same checkout, or set workspace: fresh on one",
					"step %s continues the workspace of step %s, but has another checkout", writtenID(s), writtenID(earlier))
				break
			}
		}
	}
}
