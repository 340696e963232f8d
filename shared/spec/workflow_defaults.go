package spec

import (
	"slices"

	"go.yaml.in/yaml/v4"
)

// writtenDefaults are the defaults that a step reads as if it had written them, so that all its checks and warnings cover them.
var writtenDefaults = words(`before after cache if_changed`)

// readWrittenDefaults validates the writtenDefaults, even if no step uses them.
func (p *parser) readWrittenDefaults(m *mapping) {
	errorsBefore := p.errors
	for _, key := range []string{"before", "after"} {
		if m.has(key) && !hasNoItems(m.at(key)) {
			p.scriptText(m.at(key), key)
		}
	}
	if m.has("cache") {
		p.caches(m.at("cache"), noStep)
	}
	if m.has("if_changed") {
		p.changeFilter(m.at("if_changed"))
	}
	if p.errors == errorsBefore {
		p.defaultKeys = m
	}
}

// withDefaults returns a copy of a step with the writtenDefaults that apply to it. An empty list opts out of one.
func (p *parser) withDefaults(m *mapping, finally bool) *mapping {
	out := m.clone()
	for _, key := range writtenDefaults {
		inherited := p.defaultKeys.at(key)
		switch {
		case inherited == nil:
		case hasNoItems(m.at(key)):
			delete(out.vals, key)
			out.list = slices.DeleteFunc(out.list, func(other string) bool { return other == key })
		case m.keys[key] == nil && takesDefault(m, key, finally) && p.spend(m.node, cost(inherited)):
			out.put(p.defaultKeys.keys[key], key, inherited)
		}
	}
	return out
}

func takesDefault(m *mapping, key string, finally bool) bool {
	// Another step may run through a filter of its own, and then needs its approval and its cleanup.
	if key == "if_changed" {
		return !finally && !m.has("block")
	}
	return !slices.ContainsFunc(words(`build block trigger deploy`), m.has)
}

func hasNoItems(n *yaml.Node) bool {
	return n != nil && n.Kind == yaml.SequenceNode && len(n.Content) == 0
}

// placesWithoutDefault returns the hint for a step key that defaults does not accept.
func (p *parser) placesWithoutDefault(key string) string {
	if p.extended == nil && slices.Contains(workflowKeys.known, key) {
		return "set it in each step, or at the top of the file"
	}
	return "say it in each step"
}
