package dockerproxy

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/slipway-ci/slipway/shared/runs/runimage"
)

// The fields and values of BuildKit's source policy.
const (
	fieldRules      = 2
	fieldAction     = 1 // of a rule
	fieldSelector   = 2
	fieldUpdate     = 3
	fieldIdentifier = 1 // of a selector or an update
	fieldNewAttrs   = 2

	actionConvert = 2
)

// sourcePolicy returns rules that give the run's image to every source that names it by tag. Without them, the containerd store
// takes the layers of a named context from the registry, although it has the image. Docker 20.10 ignores a policy.
func sourcePolicy(plan *buildPlan) (policy []byte) {
	for _, name := range slices.Sorted(maps.Keys(plan.record.Names)) {
		source := "docker-image://" + runimage.FullName(name)
		var update []byte
		switch {
		case plan.pins[name] != "":
			update = appendField(nil, fieldIdentifier, []byte(source+"@"+runimage.Digest(plan.pins[name])))
		case plan.record.Names[name].ID != "" && !plan.pulls:
			update = appendField(nil, fieldNewAttrs, mapEntry("image.resolvemode", "local"))
		default:
			continue
		}
		rule := protowire.AppendVarint(protowire.AppendTag(nil, fieldAction, protowire.VarintType), actionConvert)
		// The selector is a wildcard pattern, the default, because BuildKit does not replace the identifier of an exact match.
		rule = appendField(rule, fieldSelector, appendField(nil, fieldIdentifier, []byte(source)))
		policy = appendField(policy, fieldRules, appendField(rule, fieldUpdate, update))
	}
	return policy
}
