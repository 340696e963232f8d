package ci

// ExitCode returns the exit code of a client that followed the run: 0 if it passed or is unfinished, 1 if it failed,
// 3 if it was canceled, 4 if it timed out or expired, and 9 if only infrastructure errors failed it.
func ExitCode(r *Run) int {
	switch r.State {
	case RunCanceled:
		return 3
	case RunTimedOut, RunExpired:
		return 4
	case RunFailed:
		if onlyInfrastructure(r) {
			return 9
		}
		return 1
	default:
		return 0
	}
}

// onlyInfrastructure reports whether at least one step failed, and all failures have an infrastructure reason.
func onlyInfrastructure(r *Run) bool {
	found := false
	for _, s := range r.Steps {
		if !s.State.Failing() {
			continue
		}
		if !s.Reason.Infrastructure() {
			return false
		}
		found = true
	}
	return found
}
