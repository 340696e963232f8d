package spec

import (
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
)

// readSources reads the key sources of a step, after its checkout.
func readSources(p *parser, m *mapping, s *ci.Step) {
	n := m.at("sources")
	if n == nil {
		return
	}
	before := p.errors
	firstFilter := len(p.pathFilters)
	s.Sources = p.filter(&mapping{vals: map[string]*yaml.Node{"sources": n}}, "sources")
	for i := firstFilter; i < len(p.pathFilters); i++ {
		p.pathFilters[i].submodules = s.Checkout.Submodules
	}
	switch {
	case p.errors > before:
		return
	case len(s.Sources) == 0:
		p.errorf(n, codeValue, "for an empty workspace, write checkout: false", "sources is empty")
	case s.Checkout.Disabled:
		p.errorf(m.keys["sources"], codeValue, "remove sources, or set checkout: true", "step %s has sources but no checkout", s.ID)
	}
	for _, pattern := range s.Sources {
		if strings.Contains("/"+strings.TrimPrefix(pattern, "!")+"/", "/../") {
			p.errorf(n, codeValue, "paths start at the repository's root, as in libs/money", "sources cannot have .. as in %s", short(pattern))
		}
	}
}

// readSkipIfPassed decides whether a step, of which all other keys are read, may reuse results.
func readSkipIfPassed(p *parser, m *mapping, s *ci.Step) {
	obstacle, hint := cannotReuse(s)
	n := m.at("skip_if_passed")
	if n == nil {
		// A private engine keeps images from other steps and runs, so only the step's own key accepts that.
		s.SkipIfPassed = p.skipIfPassed && obstacle == "" && s.Docker != ci.DockerPrivate
		return
	}
	s.SkipIfPassed, _ = p.boolean(n, "skip_if_passed")
	if s.SkipIfPassed && obstacle != "" {
		p.errorf(m.keys["skip_if_passed"], codeValue, hint, "step %s cannot reuse results: %s", s.ID, obstacle)
	}
}

// cannotReuse says what a step can see or do that no key covers, with a remedy. It returns "" if the step qualifies.
func cannotReuse(s *ci.Step) (obstacle, hint string) {
	const remove = "remove skip_if_passed"
	switch {
	case s.Executor == ci.ExecutorProcess:
		return "it runs as a process of its host", "give it an image"
	case s.Docker.Reaches():
		return "it has the host's Docker engine", "use docker: private, or services"
	case s.RunsIn != "":
		return "it runs beside a deployed service", remove
	case len(s.IDTokens) > 0:
		return "its ID tokens differ in every run", remove
	case s.Workspace != "":
		return "it has workspace: " + s.Workspace, useFresh
	case s.Finally:
		return "the steps of finally always execute", remove
	}
	return "", ""
}

// checkSkipIfPassed warns if the workflow's skip_if_passed applies to no step.
func checkSkipIfPassed(p *parser, workflow *mapping) {
	if !p.skipIfPassed || p.errors > 0 {
		return
	}
	for i := range p.w.Steps {
		if p.w.Steps[i].SkipIfPassed {
			return
		}
	}
	p.warnf(workflow.keys["skip_if_passed"], codeUnusedReuse, "a step qualifies if it has an image and a fresh workspace, and no docker, runs_in or id_tokens",
		"skip_if_passed applies to no step of this workflow")
}

const codeUnusedReuse = "unused_skip_if_passed"
