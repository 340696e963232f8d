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
	if s.Failing == nil || !slices.Contains([]string{Healthy, Degraded, Deploying}, status.State) {
		return status
	}
	message := s.Failing.String()
	if status.Message != "" {
		message += "; " + status.Message
	}
	return Status{Failing, message}
}
