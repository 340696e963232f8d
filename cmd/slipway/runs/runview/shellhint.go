package runview

import (
	"slices"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// ShellCommand returns the command that reproduces the first failed step that can have a debug run, or "".
// It prefers the steps whose logs are quoted.
func ShellCommand(r *pb.Run) string {
	const command = "slipway step shell "
	other := ""
	for _, s := range r.GetSteps() {
		if !s.GetDebuggable() && !s.GetExcerpt().GetDebuggable() {
			continue
		}
		if len(s.GetExcerpt().GetLines()) > 0 {
			return command + loggedStep(r, s)
		}
		if other == "" {
			other = command + loggedStep(r, s)
		}
	}
	return other
}

// CleanRetryCommand returns the command that repeats a run without an earlier run's files, if those may have made it fail, or "".
func CleanRetryCommand(r *pb.Run) string {
	if !slices.ContainsFunc(r.GetSteps(), (*pb.Step).GetCleanRetry) {
		return ""
	}
	return "slipway runs retry " + ShortID(r.GetId()) + " --clean"
}

// loggedStep returns RUN/STEP for the log that explains a step. That of a trigger step is in a child run.
func loggedStep(r *pb.Run, s *pb.Step) string {
	e := s.GetExcerpt()
	if e.GetRun() != "" {
		return ShortID(e.GetRun()) + "/" + e.GetStep()
	}
	return ShortID(r.GetId()) + "/" + s.GetId()
}
