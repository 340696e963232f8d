package evidence

import (
	"cmp"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// keptPasses is the number of passes that a workflow keeps of protected runs, and again of other runs.
	keptPasses = 10
	// maxCandidates bounds the commits that one run is compared with. Each costs requests to the forge.
	maxCandidates = 10
)

// Pass records which steps with if_changed have passed with the files of a commit. The state stores it.
type Pass struct {
	Run       ci.RunID
	Commit    string
	Ref       string
	Protected bool `json:",omitempty"`
	// Steps passed in the run, or were skipped because they had passed with the same files.
	Steps map[string]ci.FilteredStep `json:",omitempty"`
}

// PassOf returns the pass of a finished run, which may have no steps. It returns false
// for a run that says nothing about its commit, such as a fork's or one with manual input.
func PassOf(r *ci.Run) (Pass, bool) {
	ofCommit := slices.Contains([]ci.TriggerEvent{ci.OnPush, ci.OnPullRequest, ci.OnDispatch}, r.Event())
	if len(r.Filtered) == 0 || !ofCommit || r.Trust == ci.TrustUntrusted {
		return Pass{}, false
	}
	verdict := Of(r)
	if verdict.Altered != "" || verdict.Input != "" {
		return Pass{}, false
	}
	p := Pass{Run: r.ID, Commit: r.Source.SHA, Ref: r.Source.Ref, Protected: r.Trust == ci.TrustProtected}
	spoiled := spoiledSteps(r)
	for _, s := range r.Steps {
		step, filtered := r.Filtered[s.ID]
		step.Unproven = false
		switch {
		case !filtered:
			continue
		case s.State == ci.StepPassed && !spoiled[s.ID]:
			step.NoWork = s.ChildGap.NoWork != ""
			if s.Last() != nil {
				step.MissingSecrets = strings.Join(s.Last().MissingSecrets, " ")
			}
		case s.State != ci.StepSkipped || !slices.Contains(r.Unchanged, s.ID):
			continue
		}
		if p.Steps == nil {
			p.Steps = map[string]ci.FilteredStep{}
		}
		p.Steps[s.ID] = step
	}
	return p, true
}

// spoiledSteps returns the steps that did not succeed, and those that they wait for or were uploaded by. Skipping
// one of the latter could hide the failure: its uploads, outputs and artifacts would be missing, and skip_with would apply.
func spoiledSteps(r *ci.Run) map[string]bool {
	before := map[string][]string{}
	var queue []string
	for i, s := range r.Steps {
		def := &r.Workflow.Steps[i]
		before[s.ID] = append(before[s.ID], def.Needs...)
		if def.Upload != nil {
			for _, id := range def.Upload.Steps {
				before[id] = append(before[id], s.ID)
			}
		}
		if !s.State.Satisfies() || s.ChildGap.Missing != "" {
			queue = append(queue, s.ID)
		}
	}
	spoiled := map[string]bool{}
	for ; len(queue) > 0; queue = queue[1:] {
		id := queue[0]
		if !spoiled[id] {
			spoiled[id] = true
			queue = append(queue, before[id]...)
		}
	}
	return spoiled
}

// AddPass returns the passes to keep, newest first. p replaces the pass of an earlier end of its run.
func AddPass(passes []Pass, p Pass) (kept []Pass) {
	all := slices.DeleteFunc(slices.Clone(passes), func(other Pass) bool { return other.Run == p.Run })
	all = append(all, p)
	slices.SortFunc(all, func(a, b Pass) int { return cmp.Compare(b.Run, a.Run) })
	count := map[bool]int{}
	for _, pass := range all {
		count[pass.Protected]++
		if count[pass.Protected] <= keptPasses {
			kept = append(kept, pass)
		}
	}
	return kept
}

// Subject describes a run that is about to be created.
type Subject struct {
	Ref       string
	Protected bool
	// Base is the ref that a pull request merges into. It is empty for a push.
	Base string
}

// Candidates returns the passes that may let a run skip steps, the most likely first.
func Candidates(passes []Pass, s Subject) []Pass {
	trusted := slices.DeleteFunc(slices.Clone(passes), func(p Pass) bool { return s.Protected && !p.Protected })
	own := slices.IndexFunc(trusted, func(p Pass) bool { return p.Ref == s.Ref })
	// A branch continues from its last run. An older pass with the same files does not do for a step that deploys.
	if own >= 0 && s.Base == "" {
		return trusted[own : own+1]
	}
	var latest ci.RunID
	if own >= 0 {
		latest = trusted[own].Run
	}
	rank := func(p Pass) int {
		switch {
		case p.Run == latest:
			return 0
		case p.Ref == s.Base:
			return 1
		default:
			return 2
		}
	}
	slices.SortStableFunc(trusted, func(a, b Pass) int { return cmp.Compare(rank(a), rank(b)) })
	return trusted[:min(len(trusted), maxCandidates)]
}
