package orders

import (
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/service"
)

// StepServiceLog reads the output of a service of a running step.
var StepServiceLog = jsonKind[logpath.ServiceLogQuery, logpath.ServiceLogPage]("step_service_log")

// Shell reaches a shell in a step.
var Shell = jsonKind[ShellRequest, ShellResponse]("shell")

// ShellRequest is a console request about an attempt instead of a service.
type ShellRequest struct {
	service.ConsoleRequest
	Attempt ci.AttemptID
	// Probe only waits a short time for the step to accept shells.
	Probe bool `json:",omitempty"`
}

// ShellResponse answers a ShellRequest.
type ShellResponse struct {
	service.ConsoleResponse
	// Ready and ImageDigest answer a probe.
	Ready       bool   `json:",omitempty"`
	ImageDigest string `json:",omitempty"`
}

// ResolveImage asks which image a step would get on the agent's host. The answer is its ci.Attempt.ImageDigest, as plain text.
var ResolveImage = Kind[ImageQuery, string]{
	"resolve_image",
	jsonRequest[ImageQuery](),
	fields(func(digest string, m *Reply) { m.Console = []byte(digest) }, func(m *Reply) string { return string(m.GetConsole()) }),
}

// ImageQuery names an image outside the cluster's registry, and has the rights of the step that asks for it.
type ImageQuery struct {
	Tenant     ci.TenantID
	Image      string
	Pull       ci.PullPolicy
	Restricted bool
	Fork       bool
	Registries []ci.RegistryLogin
	// InRun is the digest that the run has for the tag, if any.
	InRun string `json:",omitempty"`
}
