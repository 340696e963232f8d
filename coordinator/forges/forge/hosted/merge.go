package hosted

import (
	"slices"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
)

// ReadState converts the state of a commit status or the conclusion of a check run, which is empty until it ends.
func ReadState(state string) forge.State {
	switch state {
	case "", "pending":
		return forge.StatePending
	case "success", "skipped", "neutral":
		return forge.StateSuccess
	}
	return forge.StateFailure
}

// MergeMethod returns the name that both forges have for a way to merge.
func MergeMethod(squash bool) string {
	if squash {
		return "squash"
	}
	return "merge"
}

// Logins sorts logins and removes empty and repeated ones.
func Logins(logins []string) []string {
	slices.Sort(logins)
	return slices.DeleteFunc(slices.Compact(logins), func(login string) bool { return login == "" })
}
