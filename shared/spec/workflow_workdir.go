package spec

import (
	"path"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// readWorkdir returns the value of workdir. It is empty for the workspace itself.
func readWorkdir(p *parser, n *yaml.Node, u use) string {
	dir, ok := p.template(n, "workdir", u)
	if !ok || expr.HasTemplate(dir) {
		return dir
	}
	if problem := outside(dir, false); problem != "" {
		p.errorf(n, codeValue, "name a directory below the workspace, or use cd in the script", "workdir %s", problem)
	} else if text := unexpanded.FindString(dir); text != "" {
		p.warnf(n, codeForeign, "write a path below the workspace; it may have ${{ }}", "%s in workdir is not expanded", short(text))
	}
	if dir = path.Clean(dir); dir == "." {
		return ""
	}
	return dir
}

// settleWorkdir drops the default workdir of a step that runs its image's entry point, and
// refuses a workdir of its own for a step whose workspace is empty.
func settleWorkdir(p *parser, m *mapping, s *ci.Step) {
	empty := s.Checkout.Disabled && !m.has("inputs") && s.Workspace == ""
	switch {
	case !m.has("workdir") && (empty || s.Run == "" && len(s.Command) == 0):
		s.Workdir = ""
	case empty && s.Workdir != "":
		p.errorf(m.keys["workdir"], codeValue, "set checkout: true, or name inputs",
			"workdir cannot exist: the workspace of step %s is empty", s.ID)
	}
}
