package workflowcmd

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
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

// jobsOf groups the verdicts of a workflow by job.
func jobsOf(f *actions.Forecast) (jobs [][]actions.JobForecast) {
	index := map[string]int{}
	for _, verdict := range f.Jobs {
		i, known := index[verdict.Job]
		if !known {
			i = len(jobs)
			index[verdict.Job] = i
			jobs = append(jobs, nil)
		}
		jobs[i] = append(jobs[i], verdict)
	}
	return jobs
}

// covers reports whether the line of a job stands for a problem.
func (all forecasts) covers(p spec.Problem) bool {
	return slices.ContainsFunc(all, func(f *actions.Forecast) bool {
		return slices.ContainsFunc(f.Jobs, func(job actions.JobForecast) bool { return job.Covers(p) })
	})
}

// jobLine returns the two columns of a job: its name, and its verdicts with a summary of its warnings.
func jobLine(verdicts []actions.JobForecast, problems spec.Problems) (name, text string) {
	var warnings spec.Problems
	var codes []string
	for _, p := range problems {
		if verdicts[0].Covers(p) {
			warnings = append(warnings, p)
			codes = append(codes, p.Code)
		}
	}
	var parts []string
	combinations := 0
	explained := false
	for _, v := range verdicts {
		part := verdictText(v.Verdict)
		if len(verdicts) > 1 {
			part += fmt.Sprintf(" (%d)", v.Combinations)
		}
		if v.Reason != "" {
			part += ": " + withHint(v.Reason, v.Hint)
			explained = true
		}
		parts = append(parts, part)
		combinations += v.Combinations
	}
	name = verdicts[0].Job
	if combinations > 1 {
		name += fmt.Sprintf(" (%d)", combinations)
	}
	text = strings.Join(parts, "; ")
	if len(warnings) == 0 {
		return name, text
	}
	if !explained {
		first := warnings[0]
		text += ": " + withHint(fmt.Sprintf("%s (%s:%d)", first.Msg, filepath.Base(first.File), first.Line), first.Hint)
	}
	slices.Sort(codes)
	return name, fmt.Sprintf("%s [%s: %s]", text, render.Count(len(warnings), "warning"), strings.Join(slices.Compact(codes), ", "))
}

func withHint(text, hint string) string { return strings.TrimSuffix(text+"; "+hint, "; ") }

// table prints one line for each job, which includes the warnings that it covers.
func (all forecasts) table(problems spec.Problems, a *advisor) string {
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
		for _, verdicts := range jobsOf(f) {
			name, text := jobLine(verdicts, problems)
			fmt.Fprintf(table, "  %s\t%s\n", name, text)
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
	fmt.Fprintf(&b, "%d of %s can run on %s%s\n", all.count(actions.Runs), render.Count(total, "job"), a.assumption(), &others)
	return b.String()
}
