package report

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/runs/results"
	"github.com/slipway-ci/slipway/coordinator/runs/shardplan"
	"github.com/slipway-ci/slipway/coordinator/runs/testcount"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/testreport"
)

const (
	findingsTimeout = 20 * time.Second
	maxListed       = 10       // entries of one list
	maxFindings     = 16 << 10 // bytes of Markdown for one run
	maxExcerpt      = 1 << 10  // bytes of a failure's details
	maxNoteExcerpt  = 4 << 10
	maxMarks        = 50 // annotations of a check run
)

// findings are the test results and annotations of a run, rendered for a forge.
type findings struct {
	markdown string
	marks    []forge.Annotation
}

// findings reads a run's reports. If they are unavailable, the caller sends the report again.
func (g *gatherer) findings(ctx context.Context, r *ci.Run, workflowFile string) findings {
	declared := false
	for i, s := range r.Steps {
		mayHaveNotes := s.Last() != nil && len(s.Last().Artifacts) > 0
		if mayHaveNotes || results.HasReports(&r.Workflow.Steps[i]) {
			declared = true
			if a := s.Last(); a != nil && a.Live() && s.State.Terminal() {
				g.missing = errNoLog // a stopped step finishes before its upload
			}
		}
	}
	if !declared {
		return findings{}
	}
	ctx, cancel := context.WithTimeout(ctx, findingsTimeout)
	defer cancel()
	reports, err := g.cfg.Results.Read(ctx, results.WithSiblings(g.view, r))
	var plans []*shardplan.Comparison
	if err == nil {
		plans, err = g.cfg.TestLists.CompareAll(ctx, r, func(ci.Step) bool { return true }, reports)
	}
	if err != nil {
		g.missing = errNoLog
		return findings{markdown: "Test results and annotations are unavailable.\n\n"}
	}
	var shares []shardplan.Share
	for _, plan := range plans {
		shares = append(shares, plan.Shares...)
	}
	return renderFindings(r, reports, shares, workflowFile)
}

// digest collects the entries of a run's findings.
type digest struct {
	workflowFile string
	flaky        func(*results.Report, *testreport.Test) bool

	counts                                       testcount.Totals
	failed, unstable, lint, notes, problems, hid list
	marks                                        []forge.Annotation
}

// list keeps the first entries, and counts all.
type list struct {
	entries []string
	total   int
}

func (l *list) add(render func() string) {
	if l.total++; l.total <= maxListed {
		l.entries = append(l.entries, render())
	}
}

func renderFindings(run *ci.Run, reports []*results.Report, shares []shardplan.Share, workflowFile string) findings {
	d := digest{workflowFile: workflowFile, flaky: results.Flakes(reports)}
	own := slices.DeleteFunc(slices.Clone(reports), func(r *results.Report) bool { return r.Run != run })
	d.counts, _ = testcount.Of(own, d.flaky, shares)
	var annotations []*results.Annotation
	stepOf := map[*results.Annotation]string{}
	for _, r := range own {
		if !r.Latest() {
			continue
		}
		d.tests(r)
		for _, p := range r.Problems {
			d.problems.add(func() string { return fmt.Sprintf("- %s: %s\n", code(r.Step.ID), code(p.String())) })
		}
		// A pull request may be public.
		if r.MayHoldSecrets() {
			d.hide(r)
			continue
		}
		for i := range r.Annotations {
			annotations = append(annotations, &r.Annotations[i])
			stepOf[&r.Annotations[i]] = r.Step.ID
		}
	}
	slices.SortStableFunc(annotations, func(a, b *results.Annotation) int { return cmp.Compare(a.Rank(), b.Rank()) })
	for _, a := range annotations {
		d.annotation(stepOf[a], a)
	}
	return findings{markdown: d.markdown(run.ID), marks: d.marks}
}

func (d *digest) tests(r *results.Report) {
	for i := range r.Tests {
		t := &r.Tests[i]
		flaky, label := d.flaky(r, t), ""
		if flaky {
			label = " (flaky)"
		}
		if r.MayHoldSecrets() || !flaky && t.Result != testreport.Failed {
			continue
		}
		name := strings.TrimSpace(t.Suite + " " + t.Name)
		if t.Result != testreport.Failed {
			d.unstable.add(func() string { return fmt.Sprintf("- %s in %s\n", code(name), code(r.Step.ID)) })
			continue
		}
		text := t.Details
		if !strings.Contains(text, t.Message) {
			text = strings.TrimSpace(t.Message + "\n" + text)
		}
		d.failed.add(func() string {
			return fmt.Sprintf("%s in %s%s\n\n%s\n", code(name), code(r.Step.ID), label, excerpt(text, maxExcerpt))
		})
		mark := forge.Annotation{Path: t.File, Line: t.Line, Message: name + " failed" + label + "\n" + text}
		if !inRepo(t.File) {
			mark.Path, mark.Line = d.workflowFile, r.Def.Line
		}
		d.mark(mark)
	}
}

func (d *digest) hide(r *results.Report) {
	counts, _ := testcount.Of([]*results.Report{r}, d.flaky, nil)
	if counts.Failed > 0 || len(r.Annotations) > 0 {
		d.hid.add(func() string {
			return fmt.Sprintf("- %s: failed tests: %d, annotations: %d\n", code(r.Step.ID), counts.Failed, len(r.Annotations))
		})
	}
}

func (d *digest) annotation(step string, a *results.Annotation) {
	if a.Format != ci.ReportCheckstyle {
		d.notes.add(func() string {
			return code(step) + ": " + code(a.File) + "\n\n" + excerpt(a.Message, maxNoteExcerpt) + "\n"
		})
		return
	}
	message := a.Message
	if a.Rule != "" {
		message += " (" + a.Rule + ")"
	}
	d.lint.add(func() string {
		return fmt.Sprintf("- %s: %s\n", a.Level, code(fmt.Sprintf("%s:%d: %s", a.File, a.Line, message)))
	})
	if inRepo(a.File) {
		d.mark(forge.Annotation{Path: a.File, Line: a.Line, Column: a.Column, Message: cmp.Or(message, a.Level), Warning: a.Level != testreport.LevelError})
	}
}

func (d *digest) mark(a forge.Annotation) {
	if len(d.marks) < maxMarks {
		a.Message = plain(a.Message)
		d.marks = append(d.marks, a)
	}
}

func inRepo(file string) bool {
	return file != "" && !path.IsAbs(file) && !strings.HasPrefix(file, "../")
}

// excerpt returns the beginning of a text as a code block.
func excerpt(text string, limit int) string {
	if text = plain(text); len(text) > limit {
		text = ci.Cut(text, limit) + "…"
	}
	if text == "" {
		return ""
	}
	return block(text)
}

func (d *digest) markdown(run ci.RunID) string {
	var b strings.Builder
	var counts []string
	add := func(n int32, result string) {
		if n > 0 {
			counts = append(counts, fmt.Sprintf("%d %s", n, result))
		}
	}
	add(d.counts.Failed, "failed")
	add(d.counts.Passed, "passed")
	add(d.counts.Skipped, "skipped")
	add(d.counts.Flaky, "flaky")
	add(d.counts.Missing, "missing")
	if len(counts) > 0 {
		fmt.Fprintf(&b, "**Tests:** %s (%s)\n\n", strings.Join(counts, ", "), code("slipway tests "+string(run)))
	}
	for _, part := range []struct {
		title string
		list
	}{
		{"Report problems", d.problems},
		{"Shown only in Slipway, because these steps receive secrets", d.hid},
		{"Failed tests", d.failed},
		{"Flaky tests that passed this time", d.unstable},
		{"Annotations", d.lint},
		{"Notes", d.notes},
	} {
		if part.total == 0 {
			continue
		}
		fmt.Fprintf(&b, "**%s**\n\n", part.title)
		more := part.total
		for _, entry := range part.entries {
			if b.Len()+len(entry) <= maxFindings {
				b.WriteString(entry)
				more--
			}
		}
		if more > 0 {
			fmt.Fprintf(&b, "\n%d more on the run's page.\n", more)
		}
		b.WriteString("\n")
	}
	return b.String()
}
