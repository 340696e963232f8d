package spec

import "github.com/slipway-ci/slipway/shared/ci"

// maxStatuses bounds the steps of a run that have a status. Each costs several requests to the forge.
const maxStatuses = 100

func (p *parser) stepStatus(m *mapping, s *ci.Step) {
	if m.has("status") {
		s.Status, _ = p.boolean(m.at("status"), "status")
	}
}

func (p *parser) limitStatuses() {
	count := 0
	for i := 0; p.extended != nil && i < len(p.extended.Steps); i++ {
		if p.extended.Steps[i].Status {
			count++
		}
	}
	for i := range p.w.Steps {
		if p.w.Steps[i].Status {
			count++
		}
		if count > maxStatuses {
			p.errorf(firstKey(p.steps[i].m, "status"), codeLimit, "give large matrices status: false", "more than %d steps have a status", maxStatuses)
			return
		}
	}
}
