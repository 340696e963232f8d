package imagemodel

import (
	"maps"
	"slices"
	"strings"
)

// The names that all runs use. In a script, $R is the tenant's registry.
const (
	registryPrefix = "$R/"
	// clusterPrefix replaces registryPrefix in a workflow's keys.
	clusterPrefix = "registry.slipway.internal/default/"

	nameApp    = "app"
	nameLib    = "lib"
	nameBase   = registryPrefix + "base:1"
	nameMulti  = registryPrefix + "multi:1"
	nameShared = registryPrefix + "api:ci"
	// nameProbe is that of a build that may fail, so no later operation reads it.
	nameProbe = "probe"
)

// writable has the names that builds and tags set.
var writable = []string{nameApp, nameLib, nameBase, nameShared}

// binding is what a name means to a run. A run never uses a name without one, because the result would depend on the engine.
type binding struct {
	image      Image
	provenance Provenance
	// origin is the kind that a FROM of the name covers.
	origin string
	// removed means that the run has pushed the name and then removed it. Only the commands that pull can use it.
	removed bool
	setBy   []*Op
}

// fits reports whether an engine can hold all of the image's manifests.
func (b *binding) fits(h Host) bool {
	return h.Containerd || (len(b.image) == 1 && b.provenance != RequestedProvenance)
}

func isPresent(_ string, b *binding) bool { return !b.removed }

func isRunnable(_ string, b *binding) bool { return b.image[Native] != nil }

func isLocalName(name string) bool { return !strings.HasPrefix(name, registryPrefix) }

func isListable(name string, b *binding) bool { return isLocalName(name) && isRunnable(name, b) }

func isPushed(_ string, b *binding) bool { return b.origin == kindFromPushed }

// isStepImage leaves out the registry's names that the run has not pushed, because a step's image comes from there.
func isStepImage(name string, b *binding) bool {
	return isRunnable(name, b) && (isLocalName(name) || isPushed(name, b))
}

// namesWhere returns the sorted names that meet all conditions.
func (b *runBuilder) namesWhere(conditions ...func(string, *binding) bool) []string {
	names := slices.Sorted(maps.Keys(b.names))
	for _, meets := range conditions {
		names = slices.DeleteFunc(names, func(name string) bool { return !meets(name, b.names[name]) })
	}
	return names
}

func inCluster(name string) string { return strings.Replace(name, registryPrefix, clusterPrefix, 1) }
