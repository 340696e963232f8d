package service

import (
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Provenance records how a release was built. It outlives the record of the run.
type Provenance struct {
	Run    ci.RunID
	Source ci.Source `json:",omitzero"`
	Trust  ci.Trust  `json:",omitempty"`
	// Linked is set if the server read the workflow from a linked repository.
	Linked bool `json:",omitempty"`

	Workflow string // name
	File     string `json:",omitempty"` // of the workflow, in the source
	Event    string `json:",omitempty"` // that started the run
	// Params holds the run's parameters.
	Params map[string]string `json:",omitempty"`
	// Step is the step that reported the image, and Agent is the name of the agent that ran it.
	Step  string `json:",omitempty"`
	Agent string `json:",omitempty"`
	// StepImage is the image in which a script built the release. A build step has none.
	StepImage string `json:",omitempty"`
	// Build holds the inputs of a build step.
	Build *BuildInputs `json:",omitempty"`

	StartedAt  time.Time `json:",omitzero"`
	FinishedAt time.Time `json:",omitzero"`
}

// BuildInputs is what a build step read, besides the source.
type BuildInputs struct {
	Context    string
	Dockerfile string            `json:",omitempty"`
	Target     string            `json:",omitempty"`
	Args       map[string]string `json:",omitempty"`
	Secrets    []string          `json:",omitempty"` // names
	Bases      []string          `json:",omitempty"` // images, as NAME@sha256:HEX
	// Images has the builds behind an index.
	Images []PlatformBuild `json:",omitempty"`
}

// PlatformBuild is the build of one image of an index.
type PlatformBuild struct {
	Platform string
	Image    string // NAME@sha256:HEX
	Agent    string // its name
}
