package sources

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/glob"
	"github.com/slipway-ci/slipway/shared/ci"
)

// CodeUnwatched is the code of the warning about a gap.
const CodeUnwatched = "unwatched_input"

// Filter decides by the changed files whether some steps run.
type Filter struct {
	selects func(file string) bool
	// dir is the project's directory if the filter is its sources, and empty if a user wrote the filter.
	dir string
	// effect and remedy complete the description of a gap.
	effect, remedy string
}

// SourcesFilter returns the filter of a workflow without `paths`. There is none at the repository's root.
func SourcesFilter(p Project, isSource func(file string) bool) []Filter {
	if path.Clean(p.Dir) == "." {
		return nil
	}
	remedy := "list the workflow's inputs, including " + p.Dir + "/**, under paths in on"
	if p.Service != nil {
		remedy = "list it under sources in the service file"
	}
	return []Filter{{selects: isSource, dir: p.Dir, effect: "starts no run, because it is not among the sources of " + p.Dir, remedy: remedy}}
}

// EventFilters returns the filters that decide whether a push or a pull request starts a workflow.
func EventFilters(p Project, w *ci.Workflow, isSource func(file string) bool) (filters []Filter) {
	if w.On == nil || w.Actions != nil {
		return nil
	}
	add := func(event ci.TriggerEvent, paths ci.Filter) {
		including := withoutExclusions(paths)
		if len(including) == 0 {
			for _, f := range SourcesFilter(p, isSource) {
				if p.Service == nil { // the warning may be in a child's run
					f.remedy += " of " + w.Name
				}
				filters = append(filters, f)
			}
			return
		}
		filters = append(filters, Filter{
			selects: glob.NewFilter(glob.Paths, including).Match,
			effect:  "starts no run of " + w.Name, remedy: fmt.Sprintf("add it to on.%s.paths of %s", event, w.Name),
		})
	}
	if w.On.Push != nil {
		add(ci.OnPush, w.On.Push.Paths)
	}
	if w.On.PullRequest != nil {
		add(ci.OnPullRequest, w.On.PullRequest.Paths)
	}
	return filters
}

// StepFilters returns the filter of a step's if_changed. An uploaded step has that of the step in the file that led to it.
func StepFilters(w *ci.Workflow, id string) []Filter {
	for i := len(w.Steps) - 1; i >= 0; i-- { // an uploader precedes its steps
		step := &w.Steps[i]
		if step.Upload != nil && slices.Contains(step.Upload.Steps, id) {
			id = step.ID
		}
		if step.ID == id && len(withoutExclusions(step.IfChanged)) > 0 {
			inputs := InputsOf(withoutExclusions(step.IfChanged), step.Checkout)
			return []Filter{{selects: inputs.ChangedBy, effect: "does not run step " + id, remedy: "add it to that step's if_changed"}}
		}
	}
	return nil
}

// withoutExclusions drops the patterns with !. A file that they name is left out on purpose.
func withoutExclusions(patterns ci.Filter) ci.Filter {
	return slices.DeleteFunc(slices.Clone(patterns), func(pattern string) bool { return strings.HasPrefix(pattern, "!") })
}

// DeclareInputs reports whether some steps may have gaps.
func DeclareInputs(steps []ci.Step) bool {
	return slices.ContainsFunc(steps, func(step ci.Step) bool { return len(step.Sources) > 0 || step.Build != nil || step.Trigger != nil })
}

// Gaps compares the declared inputs of steps with the filters that decide whether they run.
type Gaps struct {
	Project Project
	// List returns all files of the repository, or none if they are unknown. It is called only if it is needed.
	List func() []string

	files   []string // sorted
	matches int
}

// OfUpload describes, for each filter, a file that uploaded steps read and that the filter does not select.
// It returns an error if it cannot tell.
func (g *Gaps) OfUpload(steps []ci.Step, filters []Filter) ([]string, error) {
	return g.find(steps, filters, false)
}

// OfFile describes the inputs of a workflow's own steps of which a filter selects nothing.
// Its author sees both, so selecting only a part counts as deliberate. It omits what it cannot check.
func (g *Gaps) OfFile(w *ci.Workflow, isSource func(file string) bool) []string {
	gaps, _ := g.find(w.Steps, EventFilters(g.Project, w, isSource), true)
	for i := range w.Steps {
		if len(w.Steps[i].IfChanged) > 0 && len(gaps) < maxGaps {
			more, _ := g.find(w.Steps[i:i+1], StepFilters(w, w.Steps[i].ID), true)
			gaps = append(gaps, more...)
		}
	}
	return gaps
}

// maxGaps bounds the gaps that are reported of one workflow file.
const maxGaps = 5

func (g *Gaps) find(steps []ci.Step, filters []Filter, written bool) (gaps []string, _ error) {
	if len(filters) == 0 {
		return nil, nil
	}
	inputs, err := g.inputsOf(steps)
	if err != nil {
		return nil, err
	}
	for _, f := range filters {
		for _, in := range inputs {
			// Of and OfWorkflow have added the inputs in the project's own files to its sources.
			if f.dir != "" && (within(in.root, f.dir) || (written && !in.foreign)) {
				continue
			}
			file, err := g.missed(in.rule, f, written)
			if err != nil {
				return gaps, err
			}
			if file != "" {
				gaps = append(gaps, describeGap(file, in, f))
				break
			}
		}
	}
	return slices.Compact(gaps), nil
}

func describeGap(file string, in input, f Filter) string {
	remedy := f.remedy
	if in.root != file && in.root != "." {
		remedy += ", with the other inputs in " + in.root
	}
	return fmt.Sprintf("%s is in %s, but its change %s (%s)", file, in.reason, f.effect, remedy)
}

// input is a set of files that a step reads.
type input struct {
	rule
	// foreign is set for the directory of another project.
	foreign bool
}

func (g *Gaps) inputsOf(steps []ci.Step) (inputs []input, _ error) {
	seen := map[string]bool{}
	for _, step := range g.Project.withChildren(steps) {
		dir := g.Project.otherDir(&step)
		key := fmt.Sprintf("%q %q %t %q", step.Sources, step.IfChanged, step.Checkout.Submodules, dir)
		if step.Build != nil {
			key = fmt.Sprint(buildOf(".", step.Build))
		}
		if seen[key] {
			continue
		}
		seen[key] = true
		set := &Set{}
		reason := "the sources of step "
		switch {
		case step.Build != nil:
			reason = "the build sources of step "
			err := set.addBuilds(g.Project, []ci.Step{step}, nil)
			if err != nil {
				return nil, err
			}
		case dir != "" && step.Trigger.Wait:
			reason = "the sources of the child run of step "
			set.add(dir, "", nil)
		case len(step.Sources) > 0:
			set.addInputs(InputsOf(step.Sources, step.Checkout), "")
		default:
			reason = "the if_changed of step "
			set.addChangeFilter(&step, "")
		}
		for _, r := range set.rules {
			// These two are precautions, and nothing that the step declares.
			if r.reason != reasonIgnoreFile && r.reason != reasonNoDockerfile {
				r.reason = reason + step.ID
				inputs = append(inputs, input{rule: r, foreign: dir != ""})
			}
		}
	}
	return inputs, nil
}

// missed returns a file of an input that a filter does not select, or "". With anyPart, one selected file covers the input.
func (g *Gaps) missed(in rule, f Filter, anyPart bool) (missed string, _ error) {
	if g.files == nil {
		g.files = slices.Sorted(slices.Values(g.List()))
	}
	if len(g.files) == 0 {
		return "", errors.New("the repository's files cannot be listed")
	}
	for _, file := range g.candidates(in.root) {
		g.matches++
		if g.matches > maxMatches {
			return "", errors.New("there are too many files and patterns")
		}
		isSubmodule := strings.HasPrefix(in.root, file+"/")
		switch {
		case !isSubmodule && in.matches != nil && !in.matches(file):
		case !f.selects(file):
			if !anyPart {
				return file, nil
			}
			missed = file
		case anyPart:
			return "", nil
		}
	}
	return missed, nil
}

// candidates returns the files at or below a path, or the submodule or symbolic link above it.
func (g *Gaps) candidates(root string) []string {
	if root == "." {
		return g.files
	}
	for file := root; file != path.Dir(file); file = path.Dir(file) {
		_, found := slices.BinarySearch(g.files, file)
		if found {
			return []string{file}
		}
	}
	from, _ := slices.BinarySearch(g.files, root+"/")
	to, _ := slices.BinarySearch(g.files, root+"0") // the character after /
	return g.files[from:to]
}
