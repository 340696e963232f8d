package spec

import (
	"regexp"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// outputVariable finds what a script expects of earlier steps.
var outputVariable = regexp.MustCompile(`\$\{?(STEP_[A-Z0-9_]+)`)

// undeclared warns of scripts that read an output which its step does not hand
// on: the variable would be empty, and nothing would say why.
func (p *parser) undeclared() {
	owners := map[string]string{} // step by the beginning of its variables
	set := map[string]bool{}
	for i := range p.w.Steps {
		s := &p.w.Steps[i]
		owners[ci.OutputEnv(s.ID, "")] = s.ID
		for name := range s.Outputs {
			set[ci.OutputEnv(s.ID, name)] = true
		}
	}
	for i := range p.w.Steps {
		s := &p.w.Steps[i]
		for _, at := range outputVariable.FindAllStringSubmatchIndex(s.Run, -1) {
			name := s.Run[at[2]:at[3]]
			owner := ownerOf(name, owners)
			if owner == "" || set[name] || s.Env[name] != "" || p.w.Env[name] != "" {
				continue
			}
			n := p.steps[i].m.at("run")
			line, col := p.source.place(n, at[0])
			p.add(Warning, line, col, codeOutput, "name it in the outputs of "+owner, "nothing sets $%s: step %s has no such output", name, owner)
			set[name] = true // once is enough
		}
	}
}

// ownerOf returns the step whose outputs are called so, or "".
func ownerOf(name string, owners map[string]string) string {
	for end := len(name); end > 0; end = strings.LastIndexByte(name[:end-1], '_') + 1 {
		if id := owners[name[:end]]; id != "" {
			return id
		}
	}
	return ""
}
