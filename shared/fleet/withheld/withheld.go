// Package withheld explains the capabilities that an agent knows, but that its host cannot provide. The agent reports
// each reason in a tag, so every view of the agent shows it. Only an agent that does not know a capability needs an upgrade.
package withheld

import (
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Reason says why an agent withholds a feature.
type Reason struct {
	// Cause continues "agent NAME", as in "uses a rootless Docker engine".
	Cause  string
	Remedy string
}

// remedyMark separates the parts of a tag. A cause may quote an error that contains it, and a remedy never does.
const remedyMark = "; "

func (r Reason) String() string { return r.Cause + remedyMark + r.Remedy }

// Feature is a set of capabilities that an agent declares or withholds together.
type Feature struct {
	// Name completes "the step needs".
	Name         string
	Tag          string
	Capabilities []ci.Capability
	// base, if set, explains this feature too, unless that has a reason of its own.
	base *Feature
	// decode, if set, reads a tag that has another format than Reason.String.
	decode func(string) Reason
}

// The features that depend on the host.
var (
	Registry = &Feature{Name: "the cluster's registry", Tag: "without_registry", Capabilities: []ci.Capability{ci.CapRegistry}}
	Builds   = &Feature{
		Name: "support for builds and Actions jobs", Tag: "without_builds", base: Registry,
		Capabilities: []ci.Capability{
			ci.CapBuild, ci.CapNoCache, ci.CapBuildSources, ci.CapBuildPlatforms, ci.CapActions, ci.CapActionsOnHost, ci.CapActionsSyntax,
		},
	}
	DataCare = &Feature{
		Name: "the volume tool", Tag: "without_volume_tool", Capabilities: []ci.Capability{ci.CapDataCare, ci.CapDataInventory, ci.CapLivePassword},
	}
	PrivateEngines = &Feature{
		Name: "a private Docker engine", Tag: ci.TagPrivateEngines, Capabilities: []ci.Capability{ci.CapPrivateEngine}, decode: decodePrivateEngines,
	}
	Indexes = &Feature{Name: "support for images with several manifests", Tag: "without_image_indexes", Capabilities: []ci.Capability{ci.CapImageIndexes}}

	Features = []*Feature{Registry, Builds, DataCare, PrivateEngines, Indexes}
)

// Declare adds the feature's capabilities to an agent or, if reason is not nil, the tag that explains their absence.
// A feature is withheld together with its base, which must be declared first.
func (f *Feature) Declare(a *ci.Agent, reason *Reason) {
	switch {
	case f.base != nil && !slices.Contains(a.Capabilities, f.base.Capabilities[0]):
	case reason != nil:
		a.Tags[f.Tag] = reason.String()
	default:
		a.Capabilities = append(a.Capabilities, f.Capabilities...)
	}
}

const askDoctor = "run `slipway doctor` on that host for the remedy"

// Explain returns why an agent withholds a capability that it lacks. The feature is nil if the agent is too old to know it.
func Explain(a *ci.Agent, c ci.Capability) (*Feature, Reason) {
	i := slices.IndexFunc(Features, func(f *Feature) bool { return slices.Contains(f.Capabilities, c) })
	if i < 0 {
		return nil, Reason{}
	}
	feature := Features[i]
	for f := feature; f != nil; f = f.base {
		text := a.Tags[f.Tag]
		if text != "" {
			return feature, f.read(text)
		}
	}
	return nil, Reason{}
}

// TooOld explains an agent for which ci.Agent.TooOld is true.
func TooOld(a *ci.Agent) Reason {
	return Reason{
		Cause:  "runs slipway " + a.Version + ", which is older than 0.8.0",
		Remedy: ci.UpgradeRemedy + ". If only this agent is behind, installing the current binary on its host is enough",
	}
}

// Sentence explains a capability that an agent lacks, with the remedy.
func Sentence(a *ci.Agent, c ci.Capability) string {
	feature, reason := Explain(a, c)
	if feature == nil {
		return "agent " + a.Name + " is too old for the capability " + string(c) + "; upgrade it"
	}
	return "agent " + a.Name + " " + reason.String()
}

func (f *Feature) read(text string) Reason {
	if f.decode != nil {
		return f.decode(text)
	}
	i := strings.LastIndex(text, remedyMark)
	if i < 0 {
		return Reason{Cause: text, Remedy: askDoctor}
	}
	return Reason{Cause: text[:i], Remedy: text[i+len(remedyMark):]}
}

// decodePrivateEngines reads the released codes of ci.TagPrivateEngines.
func decodePrivateEngines(code string) Reason {
	failure, failing := strings.CutPrefix(code, ci.PrivateEnginesFailing)
	switch {
	case failing:
		return Reason{
			Cause:  "has private engines that keep failing: " + failure,
			Remedy: "fix the host and check it with `slipway doctor`, and the agent recovers within minutes",
		}
	case code == "off":
		return Reason{
			Cause:  "has private engines turned off",
			Remedy: "remove `private_engines: false` from its agent.yaml, or --no-private-engines from `slipway dev`",
		}
	default:
		return Reason{Cause: strings.ReplaceAll(code, "-", " "), Remedy: askDoctor}
	}
}
