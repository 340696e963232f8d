// Package releaseimage defines how hosts keep the images of releases. Docker deletes an image with its last name, and with
// the containerd store, a build that takes that name is enough. A host therefore gives each such image a name of its own.
package releaseimage

import "strings"

// Repository has those names in a host's engine.
const Repository = "slipway-release"

// IsName reports whether a tag or a digest reference, as an engine lists it, is in Repository.
func IsName(name string) bool {
	return strings.HasPrefix(name, Repository+":") || strings.HasPrefix(name, Repository+"@")
}

// Local is an image that is in no registry, and that a release or a database's data still needs.
type Local struct {
	ID string
	// Proven means that a deployment has succeeded with it. Any tenant can create a release for an ID, so a host keeps
	// the others only if it has resolved them itself.
	Proven bool `json:",omitempty"`
}
