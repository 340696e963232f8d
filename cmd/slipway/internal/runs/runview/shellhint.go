package runview

import (
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// ShellCommand returns the command that reproduces the first of a run's failed steps that can have a debug run, or "".
func ShellCommand(r *pb.Run) string {
	for _, s := range r.GetSteps() {
		if s.GetDebuggable() {
			return "slipway step shell " + ShortID(r.GetId()) + "/" + s.GetId()
		}
	}
	return ""
}
