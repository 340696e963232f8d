// Package dependabot recognizes what GitHub's Dependabot starts. Its commits execute a dependency that
// no one has reviewed, so GitHub gives their workflows no secrets, and teams rely on that.
package dependabot

import (
	"cmp"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Login is Dependabot's account. No user can have a name with brackets.
const Login = "dependabot[bot]"

const warningCode = "dependabot"

// Starts reports whether the runs of a head are Dependabot's, and no maintainer has allowed its commit.
// As on GitHub, the pusher decides. If that is unknown, the author of the pull request does.
func Starts(h *ci.Head) bool {
	if h.Pull == nil {
		return h.StartedBy == Login
	}
	return !h.Pull.Fork && h.Pull.ApprovedBy == "" && cmp.Or(h.StartedBy, h.Pull.Author) == Login
}

// Warning says in a run of a workflow file why it is untrusted, and how to change that.
func Warning(file string, h *ci.Head) ci.Warning {
	remedy := "comment `/ok-to-test " + h.Commit + "` on its pull request"
	switch {
	case ci.IsMergeTestRef(h.Ref):
		remedy = "comment `/ok-to-test` on its pull request"
	case h.Pull == nil:
		remedy += ". On the default branch, start the workflow with `slipway run --repo --ref`"
	}
	return ci.Warning{
		File: file, Line: 1, Column: 1, Code: warningCode,
		Message: "Dependabot pushed this commit, so the run gets no secrets; to allow them, a maintainer can " + remedy,
	}
}

// IsWarning reports whether Warning has returned w.
func IsWarning(w ci.Warning) bool { return w.Code == warningCode }
