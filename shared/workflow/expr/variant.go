package expr

import (
	"strconv"

	"github.com/slipway-ci/slipway/shared/ci"
)

// shard returns shard.index or shard.count of the scope's step.
func (s Scope) shard(name string) int {
	index, count := 0, 1
	if s.run.Workflow != nil {
		if def := s.run.Workflow.Step(s.step); def != nil && def.Variant != nil {
			index, count = def.Variant.Shard, max(def.Variant.Shards, 1)
		}
	}
	if name == "index" {
		return index
	}
	return count
}

// variantEnv returns the variables of an expanded step. They travel in the step's
// environment, which agents of every version pass on.
func variantEnv(v *ci.Variant) map[string]string {
	if v == nil {
		return nil
	}
	env := make(map[string]string, len(v.Matrix)+2)
	for name, value := range v.Matrix {
		env[ci.MatrixEnv(name)] = value
	}
	if v.Shards > 0 {
		env["SHARD_INDEX"], env["SHARD_COUNT"] = strconv.Itoa(v.Shard), strconv.Itoa(v.Shards)
	}
	return env
}
