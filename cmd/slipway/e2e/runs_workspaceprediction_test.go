//go:build e2e

package e2e

import (
	"path"
	"slices"
)

// This file predicts each run of TestE2EWorkspaceHistories from the documented rules alone.

// historyStart is what a step starts with.
type historyStart string

const (
	startClean       historyStart = "a clean build"
	startIncremental historyStart = "an incremental build"
	// startEither is for files that prevent an incremental start, but may not be among those that return.
	startEither historyStart = "either"
)

// allClean reports whether no step may use the earlier run.
func (r *historyRun) allClean() bool {
	if r.earlier == nil {
		return true
	}
	for name, text := range r.earlier.sources {
		isSource := slices.Contains([]string{".c", ".h", ".rs"}, path.Ext(name))
		if r.sources[name] == "" || (!isSource && r.sources[name] != text) {
			return true
		}
	}
	return false
}

func (r *historyRun) start(s historyStep) historyStart {
	if r.allClean() {
		return startClean
	}
	if slices.ContainsFunc(s.withAncestors(), func(a historyStep) bool { return r.flavor(a) != r.earlier.flavor(a) }) {
		return startClean
	}
	if r.earlier.protected() && s.followsSecret() {
		return startClean
	}
	if r.earlier.offsets[s.owns] == daySeconds {
		return startClean
	}
	if slices.ContainsFunc(s.withAncestors(), func(a historyStep) bool { return r.earlier.offsets[a.owns] == daySeconds }) {
		return startEither
	}
	// Later steps have rebuilt an application that was a day old, and Cargo has put their own paths into its dependency files.
	// The step cargo now resets those files.
	if s.id != "cargo" && s.follows("cargo") && r.earlier.offsets["cargo_app"] == -daySeconds {
		return startEither
	}
	return startIncremental
}

// mayFind reports whether a step may find an ignored file that a step of another run has written.
func (r *historyRun) mayFind(s historyStep, run, writer string) bool {
	for _, carrier := range s.withAncestors() {
		if r.start(carrier) == startClean {
			continue
		}
		ownFile := run == r.earlier.name && carrier.follows(writer)
		if ownFile || r.earlier.mayFind(carrier, run, writer) {
			return true
		}
	}
	return false
}

// follows reports whether id names the step or one of its ancestors.
func (s historyStep) follows(id string) bool {
	return slices.ContainsFunc(s.withAncestors(), func(a historyStep) bool { return a.id == id })
}

// events returns what a run puts to the test. A change or an incident counts only if a wrong rule could show.
func (r *historyRun) events() (events []historyEvent) {
	if r.state() != "passed" {
		return nil
	}
	if r.protected() && r.previous != nil && r.previous.state() == "passed" {
		return []historyEvent{r.change, protectedAfterRun}
	}
	if r.earlier == nil {
		return nil
	}
	if r.allClean() {
		cause := r.change == changeRename || r.change == changeDelete || r.change == changeIgnore || r.change == changeManifest
		if cause {
			return []historyEvent{r.change}
		}
		return nil
	}
	events = []historyEvent{r.change, r.earlier.incident}
	if r.previous != nil {
		events = append(events, r.previous.incident)
	}
	switch {
	case r.earlier.branch == r.branch:
		events = append(events, fromOwnBranch)
	case r.earlier.protected():
		events = append(events, fromDefaultBranch, secretWithheld)
	default:
		events = append(events, fromSameTrust)
	}
	return slices.Compact(events)
}
