package submit

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

const maxGroup = 512 // bytes

// group renders the concurrency group of a run; it is empty for a workflow without one.
func group(v *state.View, run ci.Run, w *ci.Workflow) (string, error) {
	if w.Concurrency == nil {
		return "", nil
	}
	run.Workflow, run.State = w, ci.RunQueued
	name, err := expr.Interpolate(w.Concurrency.Group, expr.ForRun(&run, ""))
	switch {
	case err != nil:
		return "", ci.FieldErrorf(ci.Invalid, "workflow_yaml", "cannot start %s: concurrency group: %w", w.Name, err)
	case name == "" || len(name) > maxGroup || strings.ContainsFunc(name, unicode.IsControl):
		return "", ci.FieldErrorf(ci.Invalid, "workflow_yaml",
			"cannot start %s: its concurrency group is %q, and must be one line of 1 to %d bytes", w.Name, ci.Cut(name, 80), maxGroup)
	case run.Trust == ci.TrustUntrusted && run.Trigger != nil:
		// A fork chooses its group freely, and must not cancel or delay other runs.
		return fmt.Sprintf("%s (fork %s#%d)", name, run.Trigger.Repo, run.Trigger.PullRequest), nil
	case run.Try != nil: // nor must a try
		return name + " (try " + string(run.ID) + ")", nil
	case namesWorkflow(w) && run.Source.Repo != "" && run.Source.Archive == "":
		return name + " (" + identity(v, &run) + ")", nil
	default:
		return name, nil
	}
}

// checkChildGroup refuses the child of a trigger step in the concurrency group of a run that waits for it.
// Each would wait for the other.
func checkChildGroup(v *state.View, child *ci.Run, w *ci.Workflow) error {
	if child.Group == "" || child.ParallelTest() {
		return nil
	}
	for r := child; r.Event() == ci.OnStep; {
		parent := v.Run(r.Trigger.Upstream)
		if parent == nil || !parent.Workflow.Step(r.Trigger.Step).Trigger.Wait {
			return nil
		}
		if parent.Tenant == child.Tenant && parent.Group == child.Group {
			return ci.Errorf(ci.Invalid, "cannot start %s: run %s waits for it in the same concurrency group %q; give it a group of its own",
				w.Name, parent.ID, child.Group)
		}
		r = parent
	}
	return nil
}

// namesWorkflow reports whether the group uses workflow.name. Such a group means this
// workflow, and not every workflow of the tenant that has its name.
func namesWorkflow(w *ci.Workflow) bool {
	refs, _ := expr.NewEnv(w).Check(expr.Text, w.Concurrency.Group) // the parser has reported errors
	return slices.ContainsFunc(refs, func(r expr.Ref) bool { return r.Root == "workflow" && r.Name == "name" })
}

// identity names a run's workflow by its repository and file. A manual run gets the file
// of the linked workflow with its name, so that it shares a group with that one's runs.
func identity(v *state.View, r *ci.Run) string {
	canonical := func(url string) string {
		_, rest, _ := strings.Cut(ci.CanonicalRepo(url), "://") // the same for HTTPS and SSH
		return cmp.Or(rest, url)
	}
	repo, files := canonical(r.Source.Repo), []string(nil)
	if r.Trigger != nil {
		files = append(files, r.Trigger.File)
	} else {
		for _, link := range v.ReposOf(r.Tenant) {
			for _, w := range link.Workflows {
				if w.Name == r.Workflow.Name && canonical(link.URL) == repo {
					files = append(files, w.File)
				}
			}
		}
	}
	if len(files) == 1 {
		repo += " " + files[0]
	}
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return -1
		}
		return r
	}, repo)
}
