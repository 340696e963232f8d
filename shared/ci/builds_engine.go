package ci

import "slices"

// EngineFallback returns the capability with which an agent runs the step on the host's engine in
// place of a private one. It is empty for a step whose workflow chooses the engine.
func (s *Step) EngineFallback() Capability {
	switch {
	case s.Build != nil:
		return CapBuild
	case s.Actions != nil:
		return CapActionsOnHost
	default:
		return ""
	}
}

// FallsBackToHost reports whether a step with the given EngineFallback uses the host's engine on an
// agent with the given capabilities. Otherwise it needs a private engine. restricted means that the
// run has no host access there.
func FallsBackToHost(fallback Capability, agent []Capability, restricted bool) bool {
	return !restricted && slices.Contains(agent, fallback) && !slices.Contains(agent, CapPrivateEngine)
}
