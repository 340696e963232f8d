package runtime

import "github.com/slipway-ci/slipway/shared/ci"

// Service is a container that runs beside a step, on a network of the attempt.
type Service struct {
	ID                  string // its host name
	Image               string
	Pull                ci.PullPolicy
	Entrypoint, Command []string // empty keeps the image's
	Env                 []string `json:"-"` // KEY=VALUE, secrets included
	Resources           ci.Resources
	Ready               ci.Readiness
	Ports               []ci.ServicePort `json:",omitempty"` // of the step's localhost
}
