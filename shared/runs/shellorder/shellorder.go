// Package shellorder is the order with which a coordinator reaches a shell in a step.
package shellorder

import (
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// Kind is the kind of the order.
const Kind = "shell"

// Request is a console request about an attempt instead of a service.
type Request struct {
	service.ConsoleRequest
	Attempt ci.AttemptID
	// Probe only waits a short time for the step to accept shells.
	Probe bool `json:",omitempty"`
}

// Response answers a Request.
type Response struct {
	service.ConsoleResponse
	// Ready and ImageDigest answer a probe.
	Ready       bool   `json:",omitempty"`
	ImageDigest string `json:",omitempty"`
}
