// Package hostfault tells the failures that a host can cause from those that it cannot.
package hostfault

import (
	"slices"
	"strings"
)

// answers are the phrases, in lower case, with which git servers and registries refuse a request.
var answers = []string{
	// git
	"authentication failed", "could not read username", "could not read password", "permission denied (publickey",
	"repository not found", "' not found", "does not appear to be a git repository", "not our ref", "couldn't find remote ref",
	"returned error: 401", "returned error: 403", "returned error: 404",
	// registries
	"manifest unknown", "manifest for", "name unknown", "repository name not known", "pull access denied", "repository does not exist",
	"unauthorized", "denied: ", "no basic auth credentials", "invalid reference format", ": not found",
}

// Answered reports whether the error of a fetch or pull is the remote's own answer, such as "not
// found" or "denied". The host has then reached the remote, and the request is at fault.
func Answered(message string) bool {
	message = strings.ToLower(message)
	return slices.ContainsFunc(answers, func(answer string) bool { return strings.Contains(message, answer) })
}
