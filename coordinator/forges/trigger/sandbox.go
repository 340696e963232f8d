package trigger

import (
	"path"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/sources"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/spec"
)

func hasSandboxes(f *service.File) bool {
	if f == nil || f.Release == nil {
		return false
	}
	for _, settings := range f.Environments {
		if settings.Sandbox != nil {
			return true
		}
	}
	return false
}

// skipSandbox reports the sandbox's status for a pull request that does not change what the release workflow builds.
func (w *worker) skipSandbox(c *change) {
	p := w.files.project
	if !hasSandboxes(p.Service) {
		return
	}
	for _, check := range c.head.Checks {
		notNeeded := check.State == ci.CheckSkipped && !check.Untested && slices.Contains(p.Releasing(), check.File)
		if notNeeded && !w.reportedElsewhere(&c.head, &check) {
			check.Name = w.repo().SandboxStatus()
			c.statuses = append(c.statuses, check)
		}
	}
}

// noSandbox returns ci.PullHead.NoSandbox. A mistake in a file is no reason: it is reported, and must not cost the sandbox its volumes.
func noSandbox(h *ci.Head, p sources.Project, files []decide.File) string {
	commit := "commit " + short(h.Commit)
	isServiceFile := func(f decide.File) bool { return f.Path == path.Join(p.Dir, spec.ServicePath) }
	builds := slices.ContainsFunc(h.Checks, func(c ci.Check) bool { return mayBuild(c, p) })
	switch {
	case h.Pull.Unaffected != "" && !builds:
		return "the pull request no longer changes the service"
	case p.Service == nil && slices.ContainsFunc(files, isServiceFile):
		return ""
	case !hasSandboxes(p.Service):
		return commit + " has no service with sandboxes"
	case !builds:
		return "the release workflow does not run for " + commit
	}
	return ""
}

// mayBuild reports whether a check is, or may become, a run of the release workflow.
func mayBuild(c ci.Check, p sources.Project) bool {
	return c.State == ci.CheckInvalid || (c.State != ci.CheckSkipped && slices.Contains(p.Releasing(), c.File))
}
