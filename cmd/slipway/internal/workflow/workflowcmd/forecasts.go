package workflowcmd

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/slipway-ci/slipway/cmd/slipway/internal/base/render"
	"github.com/slipway-ci/slipway/internal/actions"
	"github.com/slipway-ci/slipway/shared/ci"
)

// forecasts is the summary of GitHub Actions workflows that `slipway init` and `slipway lint` print.
type forecasts []*actions.Forecast

// actionsFiles lists the GitHub Actions workflows of a project.
func actionsFiles(project string) (files []string) {
	for _, dir := range actions.Directories {
		for _, pattern := range []string{"*.yaml", "*.yml"} {
			hits, _ := filepath.Glob(filepath.Join(project, dir, pattern)) // the pattern is valid
			files = append(files, hits...)
		}
	}
	slices.Sort(files)
	return files
}

func unreadable(file string, err error) *actions.Forecast {
	return &actions.Forecast{File: file, Error: err.Error(), Jobs: []actions.JobForecast{}}
}

// withoutCalled drops the reusable workflows whose jobs are listed under their callers.
func (all forecasts) withoutCalled() forecasts {
	var called []string
	for _, f := range all {
		called = append(called, f.Calls...)
	}
	return slices.DeleteFunc(slices.Clone(all), func(f *actions.Forecast) bool {
		return f.Reusable && slices.Contains(called, ci.ActionsPath(filepath.ToSlash(f.File)))
	})
}

func (all forecasts) count(verdict actions.Verdict) (n int) {
	for _, f := range all {
		for _, job := range f.Jobs {
			if job.Verdict == verdict {
				n += job.Combinations
			}
		}
	}
	return n
}

// linkFlags returns the flags of `slipway repo link` that leave out the jobs which cannot work here.
func (all forecasts) linkFlags() (flags []string) {
	if all.count(actions.Unsupported) > 0 {
		flags = append(flags, "--leave-out-unsupported")
	}
	var names []string
	for _, f := range all {
		for _, job := range f.Jobs {
			if job.LeaveOut != "" && !slices.Contains(names, job.LeaveOut) {
				names = append(names, job.LeaveOut)
			}
		}
	}
	if len(names) > 0 {
		flags = append(flags, "--leave-out", strings.Join(names, ","))
	}
	return flags
}

func verdictText(v actions.Verdict) string { return strings.ReplaceAll(string(v), "_", " ") }

func (all forecasts) String() string {
	if len(all) == 0 {
		return ""
	}
	var b strings.Builder
	table := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	for _, f := range all {
		fmt.Fprintln(table, f.File)
		if f.Error != "" {
			fmt.Fprintf(table, "  invalid: %s\n", f.Error)
		}
		for _, job := range f.Jobs {
			name := job.Job
			if job.Combinations > 1 {
				name += fmt.Sprintf(" (%d)", job.Combinations)
			}
			fmt.Fprintf(table, "  %s\t%s\n", name, strings.TrimSuffix(verdictText(job.Verdict)+": "+job.Reason, ": "))
		}
	}
	table.Flush()
	total := all.count(actions.Runs)
	var others strings.Builder
	for _, verdict := range []actions.Verdict{actions.HeldBack, actions.Fails, actions.Unsupported, actions.Skipped, actions.Unknown} {
		n := all.count(verdict)
		total += n
		if n > 0 {
			fmt.Fprintf(&others, "; %s: %d", verdictText(verdict), n)
		}
	}
	fmt.Fprintf(&b, "%d of %s can run on the default runners%s\n", all.count(actions.Runs), render.Count(total, "job"), &others)
	return b.String()
}
