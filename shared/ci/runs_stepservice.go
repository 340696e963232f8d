package ci

import (
	"cmp"
	"slices"
	"time"
)

// MaxStepServices is the maximum number of services of one step.
const MaxStepServices = 10

// The limits of a service that sets none while its step has one. A step with a limit, such
// as one under a quota, must not escape it through its services.
const (
	defaultServiceMilliCPU = 500
	defaultServiceMemory   = 512 << 20
)

// StepService is a container that runs beside one attempt of a step, such as a database for tests.
type StepService struct {
	ID         string // its host name
	Image      string // template
	Pull       PullPolicy
	Entrypoint []string          `json:",omitempty"` // replaces the image's, and its command
	Command    []string          `json:",omitempty"` // replaces the image's command
	Env        map[string]string `json:",omitempty"` // template values
	Secrets    []SecretRef       `json:",omitempty"`
	Resources  Resources         // CPU and memory only
	Ready      Readiness
	// If is the condition under which the service starts. It is empty in assignments.
	If string `json:",omitempty"`
	// Ports also answer on the step's localhost.
	Ports []ServicePort `json:",omitempty"`
}

// ServicePort forwards a TCP port of a step's localhost to a port of one of its services.
type ServicePort struct {
	Local     int
	Container int
}

// Readiness says when a service can be used. Without Command and TCP, the image's
// HEALTHCHECK decides, and a service without one is ready once it has started.
type Readiness struct {
	Command []string `json:",omitempty"` // exits with 0 in the service's container
	TCP     int      `json:",omitempty"` // port that accepts connections
	Timeout time.Duration
}

// AllSecrets returns the secrets of the step and of its services.
func (s *Step) AllSecrets() []SecretRef {
	all := slices.Clip(s.Secrets)
	for i := range s.Services {
		all = append(all, s.Services[i].Secrets...)
	}
	return all
}

// Reservation returns what an attempt reserves on its agent: own, the resources of the
// step's container, plus those of its services.
func (s *Step) Reservation(own Resources) Resources {
	total := own
	for i := range s.Services {
		total = total.Add(s.Services[i].Limits(own))
	}
	return total
}

// OwnResources is the inverse of Reservation.
func (s *Step) OwnResources(total Resources) Resources {
	own := total.Sub(s.Reservation(Resources{}))
	defaults := s.Reservation(own).Sub(total)
	return own.Sub(defaults)
}

// Limits returns the service's CPU and memory limits beside a step with the given ones.
func (s *StepService) Limits(step Resources) Resources {
	r := s.Resources
	if step.MilliCPU > 0 {
		r.MilliCPU = cmp.Or(r.MilliCPU, defaultServiceMilliCPU)
	}
	if step.Memory > 0 {
		r.Memory = cmp.Or(r.Memory, defaultServiceMemory)
	}
	return r
}
