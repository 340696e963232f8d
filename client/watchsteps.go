package client

import (
	"slices"

	"google.golang.org/protobuf/proto"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// keptVersions is how many versions of a run's steps a watch offers as a base. Behind a load balancer, each
// coordinator knows only those that it has sent itself.
const keptVersions = 8

// knownSteps has the steps of a watch's latest responses, newest first.
type knownSteps struct {
	versions []string
	steps    [][]*pb.Step
}

// complete adds the steps that a response omits, and remembers the result.
func (k *knownSteps) complete(res *pb.WatchRunResponse) {
	if res.GetStepsVersion() == "" || res.GetRun() == nil {
		return
	}
	steps := res.GetRun().GetSteps()
	base := slices.Index(k.versions, res.GetStepsBase())
	if base >= 0 {
		changed := steps
		steps = slices.Clone(k.steps[base])
		for i, step := range steps {
			if len(changed) > 0 && changed[0].GetId() == step.GetId() {
				steps[i], changed = changed[0], changed[1:]
			}
		}
	}
	older := min(len(k.versions), keptVersions-1)
	k.versions = append([]string{res.GetStepsVersion()}, k.versions[:older]...)
	k.steps = append([][]*pb.Step{steps}, k.steps[:older]...)
	res.Run.Steps = make([]*pb.Step, len(steps))
	for i, step := range steps {
		res.Run.Steps[i] = proto.CloneOf(step) // the caller may change its run
	}
}
