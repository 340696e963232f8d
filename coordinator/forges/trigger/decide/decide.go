// Package decide holds the decisions of triggers as pure functions: which workflows an
// event starts, at what trust level, and what a comment asks for.
package decide

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/dependabot"
	"github.com/slipway-ci/slipway/shared/base/glob"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/forges/triggerfilter"
)

const branchPrefix = "refs/heads/"

// File is a workflow or service file at a commit. A workflow file has either a Workflow or Problems.
type File struct {
	Path     string
	Workflow *ci.Workflow
	Problems []ci.FileProblem
	// Name is the workflow's name, which an invalid file may have too.
	Name     string
	Warnings []ci.Warning
	// Service marks a service file, which has no check.
	Service bool
	// ProtectedPushes limits the workflow's push event to protected branches.
	ProtectedPushes bool
	// Unlisted are the events that an invalid file is known not to list. It has no check for them.
	Unlisted []ci.TriggerEvent
	// Reads reports whether a path is an input of this workflow alone, beside the sources of its link. It may be nil.
	Reads func(path string) bool
}

// Changes lists the paths that an event changed.
type Changes struct {
	Paths      []string
	Incomplete bool // other paths may have changed too
}

// Event is a commit to decide on.
type Event struct {
	Head *ci.Head // with the checks that the commit already has
	// Action is what just happened to a pull request. A workflow that lists it starts
	// again, even if it has a run for this commit. It may be empty.
	Action  string
	Changes Changes
	// Base holds the files of the base branch, for a pull request from a fork.
	Base []File
	// IsSource reports whether a path is a source of the linked directory. By default, those in the directory are.
	IsSource func(path string) bool
}

// Kind returns the event that a change of the head is.
func Kind(h *ci.Head) ci.TriggerEvent {
	switch {
	case h.Pull != nil:
		return ci.OnPullRequest
	case strings.HasPrefix(h.Ref, branchPrefix):
		return ci.OnPush
	default:
		return ci.OnTag
	}
}

// ShortName returns a branch's or tag's name without its prefix.
func ShortName(ref string) string {
	parts := strings.SplitN(ref, "/", 3)
	return parts[len(parts)-1]
}

// Trust returns the trust level of runs whose workflow the server read at a head.
func Trust(r *ci.Repo, h *ci.Head) ci.Trust {
	switch {
	case h.Pull != nil && h.Pull.Fork, dependabot.Starts(h):
		return ci.TrustUntrusted
	case !strings.HasPrefix(h.Ref, branchPrefix) && !strings.HasPrefix(h.Ref, "refs/tags/"):
		return ci.TrustMember
	case h.Ref == branchPrefix+r.DefaultBranch, glob.Grants(r.Protected, h.Ref):
		return ci.TrustProtected
	default:
		return ci.TrustMember
	}
}

// NeedsChanges reports whether Checks reads Event.Changes, which costs a request.
func NeedsChanges(r *ci.Repo, h *ci.Head, files []File) bool {
	if r.Dir != "" && h.Pull != nil {
		return true
	}
	return Kind(h) != ci.OnTag && slices.ContainsFunc(files, func(f File) bool {
		if f.Workflow == nil {
			return r.Dir != "" && !f.Service
		}
		_, paths, listed := triggerfilter.Of(f.Workflow, Kind(h))
		return listed && (len(paths) > 0 || r.Dir != "" || slices.ContainsFunc(f.Workflow.Steps, func(s ci.Step) bool { return len(s.IfChanged) > 0 }))
	})
}

// Checks returns one check for each file that lists the event or is invalid. A check in
// the state ci.CheckRun without a Run is a run to create.
func Checks(r *ci.Repo, e Event, files []File) (checks []ci.Check) {
	for _, f := range files {
		c := ci.Check{Name: checkName(r, f.Path, Kind(e.Head), files), File: f.Path}
		if f.Service || f.ProtectedPushes && e.Head.Pull == nil && Trust(r, e.Head) != ci.TrustProtected {
			continue
		} else if f.Workflow == nil && slices.Contains(f.Unlisted, Kind(e.Head)) {
			continue
		} else if f.Workflow == nil && Unaffected(r, e) != "" {
			c.State, c.Message = ci.CheckSkipped, Unaffected(r, e)+"; the file is invalid: "+Describe(f)
		} else if f.Workflow == nil {
			c.State, c.Problems, c.Message = ci.CheckInvalid, f.Problems, Describe(f)
		} else if _, _, listed := triggerfilter.Of(f.Workflow, Kind(e.Head)); !listed {
			continue
		} else if c.Run = keptRun(e, f); c.Run != "" {
			c.State = ci.CheckRun
		} else {
			c.State, c.Message = verdict(r, e, f)
			c.Untested = c.State == ci.CheckSkipped && e.Head.Pull != nil && unchanged(r, e, f) == ""
		}
		checks = append(checks, c)
	}
	return checks
}

// Describe returns the first problem of an invalid file as FILE:LINE:COLUMN: MESSAGE.
func Describe(f File) string {
	p := f.Problems[0]
	if p.Line == 0 {
		return path.Base(f.Path) + ": " + p.Message
	}
	return fmt.Sprintf("%s:%d:%d: %s", path.Base(f.Path), p.Line, p.Column, p.Message)
}

// checkName uses the file's name, which an invalid file has too. The tenant and the
// event keep one link's or event's result from replacing another's.
func checkName(r *ci.Repo, file string, event ci.TriggerEvent, files []File) string {
	stem := strings.TrimSuffix(file, path.Ext(file))
	if file != stem+".yaml" && slices.ContainsFunc(files, func(f File) bool { return f.Path == stem+".yaml" }) {
		stem = file
	}
	return fmt.Sprintf("%s (%s)", path.Join("slipway", string(r.Tenant), r.Dir, Label(stem)), event)
}

// WarningStatuses returns a status for each file of a push that has warnings and no check
// to show them. Its name is its own, so that it cannot stand in for a required check.
func WarningStatuses(r *ci.Repo, h *ci.Head, files []File) (statuses []ci.Check) {
	for _, f := range files {
		if Kind(h) == ci.OnPush && len(f.Warnings) > 0 && !slices.ContainsFunc(h.Checks, func(c ci.Check) bool { return c.File == f.Path }) {
			statuses = append(statuses, ci.Check{
				Name: checkName(r, f.Path, "warnings", files), File: f.Path, State: ci.CheckSkipped, Message: "a push does not run this file",
			})
		}
	}
	return statuses
}

// keptRun returns the run that the file already has for this commit, unless the action
// asks for a new one.
func keptRun(e Event, f File) ci.RunID {
	if e.Head.Pull != nil && slices.Contains(f.Workflow.On.PullRequest.Actions, e.Action) {
		return ""
	}
	for _, c := range e.Head.Checks {
		if c.File == f.Path {
			return c.Run
		}
	}
	return ""
}

func verdict(r *ci.Repo, e Event, f File) (ci.CheckState, string) {
	event, pull := Kind(e.Head), e.Head.Pull
	name, subject := ShortName(e.Head.Ref), map[ci.TriggerEvent]string{ci.OnPush: "branch", ci.OnTag: "tag", ci.OnPullRequest: "base branch"}[event]
	if pull != nil {
		name = pull.BaseBranch
		on := f.Workflow.On.PullRequest
		// A skipped check counts as passed, and the fork's author wrote this file. Until
		// a maintainer has approved the commit, only the base branch may skip it.
		switch {
		case pull.Fork && baseRefusesForks(e.Base, f.Path):
			return ci.CheckSkipped, "the workflow does not run for forks"
		case pull.Fork && pull.ApprovedBy == "":
			return ci.CheckApproval, "waiting for a maintainer to comment /ok-to-test"
		case pull.Fork && on.NoForks:
			return ci.CheckSkipped, "the workflow does not run for forks"
		case !triggerfilter.ListsAction(f.Workflow, pull.Actions...):
			return ci.CheckSkipped, "types does not list " + strings.Join(pull.Actions, " or ")
		}
	}
	if !triggerfilter.MatchesRef(f.Workflow, event, name) {
		return ci.CheckSkipped, fmt.Sprintf("the %s filter does not match %s", subject, name)
	}
	why := unchanged(r, e, f)
	if why != "" {
		return ci.CheckSkipped, why
	}
	return ci.CheckRun, ""
}

func baseRefusesForks(base []File, file string) bool {
	return slices.ContainsFunc(base, func(f File) bool {
		w := f.Workflow
		return f.Path == file && w != nil && w.On != nil && w.On.PullRequest != nil && w.On.PullRequest.NoForks
	})
}
