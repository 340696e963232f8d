package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

func formatSeconds(seconds float64) string {
	return time.Duration(seconds * float64(time.Second)).Round(time.Second).String()
}

func (r *rankedRun) printChanges(c changes) {
	if c.base == "" {
		fmt.Fprintln(r.out, "ranked: the history has no base commit, so only uncommitted files count as changed; SINCE=COMMIT names one")
	} else {
		fmt.Fprintf(r.out, "ranked: commits since %.8s change %d files%s\n", c.base, len(c.committed), listFeatures(c.committed))
	}
	if len(c.uncommitted) > 0 {
		fmt.Fprintf(r.out, "ranked: %d files are not committed%s\n", len(c.uncommitted), listFeatures(c.uncommitted))
	}
}

func listFeatures(files []string) string {
	counts := changedFeatures(files)
	names := slices.SortedFunc(maps.Keys(counts), func(a, b string) int { return cmp.Or(counts[b]-counts[a], cmp.Compare(a, b)) })
	if len(names) == 0 {
		return ""
	}
	for i, name := range names {
		names[i] = fmt.Sprintf("%s %d", name, counts[name])
	}
	return " (" + strings.Join(names, ", ") + ")"
}

func (r *rankedRun) countByReason(jobs []*job) string {
	var counts []string
	for _, reason := range []string{reasonChanged, reasonFeature, reasonRotation} {
		matching := filter(jobs, func(j *job) bool { return r.ranking.reasons[j] == reason })
		counts = append(counts, fmt.Sprintf("%s %d", reason, len(matching)))
	}
	return fmt.Sprintf("%d checks (%s)", len(jobs), strings.Join(counts, ", "))
}

func (r *rankedRun) describe(b *batch) string {
	deadline := "no deadline"
	if r.within > 0 {
		deadline = formatSeconds(max(r.secondsLeft(), 0)) + " left"
	}
	return fmt.Sprintf("%s: about %s to prepare and %s to run, at %.2fx the listed costs; %s",
		r.countByReason(b.jobs), formatSeconds(b.preparing), formatSeconds(b.running), b.slowdown, deadline)
}

// deferredLines has the form NAME (REASON FOR ITS RANK, OBSTACLE), best first.
func (r *rankedRun) deferredLines(set map[*job]bool) []string {
	var lines []string
	for _, j := range r.ranking.ordered(set) {
		lines = append(lines, fmt.Sprintf("%s (%s, %s)", j.check, r.ranking.reasons[j], cmp.Or(j.obstacle, "no time")))
	}
	return lines
}

func (r *rankedRun) printPlan() {
	b := r.next()
	deferred := maps.Clone(r.pending)
	for _, j := range b.jobs {
		fmt.Fprintf(r.out, "run    %s (%s, %s)\n", j.check, r.ranking.reasons[j], formatSeconds(b.duration(j)))
		delete(deferred, j)
	}
	for _, line := range r.deferredLines(deferred) {
		fmt.Fprintf(r.out, "defer  %s\n", line)
	}
	fmt.Fprintf(r.out, "ranked: would start %s\n", r.describe(b))
}
