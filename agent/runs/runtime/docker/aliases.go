package docker

import (
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
)

// withAliases repeats the mounts at and below the source of each alias at its target. It omits an alias that
// would hide another mount or lie inside one.
func withAliases(mounts, aliases []runtime.Mount) []runtime.Mount {
	all := slices.Clone(mounts)
	for _, alias := range aliases {
		overlaps := func(m runtime.Mount) bool {
			return isWithin(m.Target, alias.Target) || isWithin(alias.Target, m.Target)
		}
		if slices.ContainsFunc(all, overlaps) {
			continue
		}
		for _, m := range mounts {
			if isWithin(m.Target, alias.Source) {
				m.Target = alias.Target + strings.TrimPrefix(m.Target, alias.Source)
				all = append(all, m)
			}
		}
	}
	return all
}

// checkWorkDir refuses a step that would start in an alias that withAliases has omitted.
func checkWorkDir(s runtime.Spec) error {
	for _, alias := range s.Aliases {
		if isWithin(s.WorkDir, alias.Target) && !slices.Contains(s.Mounts, alias) {
			return &runtime.Problem{Reason: ci.ReasonInvalidPath, Err: fmt.Errorf(
				"cannot mount the workspace at %s: a cache or the agent's data directory is at or below that path", alias.Target)}
		}
	}
	return nil
}

func isWithin(path, dir string) bool { return strings.HasPrefix(path+"/", dir+"/") }
