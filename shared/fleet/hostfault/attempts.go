package hostfault

import (
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Possible reports whether an attempt failed in a way that it might not on another host.
func Possible(a *ci.Attempt) bool {
	switch a.Decided() {
	case ci.AttemptRejected:
		return !sameEverywhere(a.Reason)
	case ci.AttemptFailed, ci.AttemptLost:
		return failsOnHost(a.Reason)
	default:
		return false
	}
}

// sameEverywhere reports whether every host would reject the step for this reason: it would be
// refused the same secret, grant or path, and its services would fail there too.
func sameEverywhere(reason ci.Reason) bool {
	switch reason {
	case ci.ReasonSecretMissing, ci.ReasonPolicy, ci.ReasonInvalidPath, ci.ReasonInvalidUser, ci.ReasonServiceUnready:
		return true
	case ci.ReasonFilesLost, ci.ReasonFilesUnavailable: // another host has failed
		return true
	default:
		return false
	}
}

// failsOnHost reports whether the reason says that the host let a started step down. A lost
// agent is not among them: it takes no steps until it is back.
func failsOnHost(reason ci.Reason) bool {
	switch reason {
	case ci.ReasonInfra, ci.ReasonArtifactUpload, ci.ReasonLogUpload, ci.ReasonDiskFull, ci.ReasonImagePull, ci.ReasonImagePlatform:
		return true
	default:
		return false
	}
}

// Movable is Possible for an attempt in which none of the user's code has run. A build pulls its
// bases, and a foreign image proves unusable, after the container has started.
func Movable(a *ci.Attempt) bool {
	unstarted := a.Decided() == ci.AttemptRejected || a.Reason == ci.ReasonImagePull || a.Reason == ci.ReasonImagePlatform
	return unstarted && Possible(a)
}

// Likely is Possible without the failures that the step itself explains: a remote has refused the
// request, or the image is for another platform.
func Likely(a *ci.Attempt) bool {
	if !Possible(a) {
		return false
	}
	switch a.Reason {
	case ci.ReasonImagePull, ci.ReasonCheckout:
		return !Answered(a.Message)
	case ci.ReasonImagePlatform:
		return false
	default:
		return true
	}
}

// Started reports whether the user's process of an attempt has run.
func Started(a *ci.Attempt) bool {
	return a.RunningTime > 0 || a.Exited || a.Decided() == ci.AttemptSucceeded
}

// Proves reports whether the witness got further on its host than an earlier attempt of its step did on another.
func Proves(witness, a *ci.Attempt) bool {
	sameWork := a.Generation == witness.Generation && a.Number < witness.Number
	// An agent with a full disk refuses work by itself.
	if !sameWork || a.Agent == witness.Agent || !Started(witness) || !Likely(a) || a.Reason == ci.ReasonDiskFull {
		return false
	}
	return a.State == ci.AttemptRejected || witness.State == ci.AttemptSucceeded
}

// NoBucketPrefix begins the refusal of a new agent that has not written to the bucket yet. The cause follows. Only
// a coordinator can tell whether the host is at fault. Coordinators match this text, so it must not change.
const NoBucketPrefix = "it is new, and cannot use the bucket: "

// LacksBucket reports whether an agent refuses work for that reason.
func LacksBucket(a *ci.Agent) bool { return strings.HasPrefix(a.Refuses, NoBucketPrefix) }
