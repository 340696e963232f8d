package servicehealth

import (
	"slices"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/service"
)

// Failing is the verdict on a service that has instances, and too many of whose requests fail.
const Failing = "failing"

// Verdict says whether a service works. It is Of, together with the outcome of the service's requests.
func Verdict(v *state.View, s *service.Service) Status {
	status := Of(v, s)
	failing := failingRequests(v, s)
	if failing == nil || !slices.Contains([]string{Healthy, Degraded, Deploying}, status.State) {
		return status
	}
	message := failing.String()
	if status.Message != "" {
		message += "; " + status.Message
	}
	return Status{Failing, message}
}

// failingRequests returns the stored finding if it is about the release that serves, or nil.
func failingRequests(v *state.View, s *service.Service) *service.FailingRequests {
	if s.Failing == nil || s.Failing.Deployment == s.Current {
		return s.Failing
	}
	measured := v.Deployment(s.Key, s.Failing.Deployment)
	current := v.Deployment(s.Key, s.Current)
	if measured == nil || current == nil || measured.Release != current.Release {
		return nil
	}
	return s.Failing
}
