package usage

import (
	"context"
	"maps"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/runs/results"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/testreport"
)

const (
	// maxFlakes bounds the tests of one step and run. More usually means that the whole step was broken.
	maxFlakes = 200
	maxName   = 500
	// maxCompared bounds the runs of one commit whose reports are read together.
	maxCompared = 21
)

// testName identifies a test within its step. The order of the fields is stored.
type testName struct {
	_           struct{} `cbor:",toarray"`
	Suite, Name string
	// Unmasked is set if the report may hold secrets.
	Unmasked bool
}

// testedStep is the entry of a step with test reports in one run, with all its shards and attempts. It
// belongs to the day of the run's creation. A later pass can add flaky tests. The field names are stored.
type testedStep struct {
	Key        Key
	Run        ci.RunID
	Attempts   int
	Incomplete bool              `cbor:",omitempty"` // some results of those attempts are unknown
	Flaky      map[testName]bool `cbor:",omitempty"`
}

func (l *ledger) addTests(id entryID, t testedStep) (changed bool) {
	old := l.Tests[id]
	completes := t.Attempts == old.Attempts && old.Incomplete && !t.Incomplete
	newer := t.Attempts > old.Attempts || completes
	merged := old
	if newer {
		merged = t
	}
	merged.Flaky = map[testName]bool{}
	maps.Copy(merged.Flaky, old.Flaky)
	maps.Copy(merged.Flaky, t.Flaky)
	l.Tests[id] = merged
	return newer || len(merged.Flaky) > len(old.Flaky)
}

// ranTests reports whether an attempt has executed a step with test reports.
func ranTests(def *ci.Step, a *ci.Attempt) bool {
	junit := slices.ContainsFunc(def.Artifacts, func(spec ci.ArtifactSpec) bool { return spec.Report() == ci.ReportJUnit })
	started := !a.StartedAt.IsZero() || len(a.Artifacts) > 0
	return junit && started && !a.Live() && a.Reused == nil
}

// testedSteps returns the entries of a run, still without results.
func testedSteps(r *ci.Run) table[testedStep] {
	steps := table[testedStep]{}
	if isDebug(r) {
		return steps
	}
	for i, s := range r.Steps {
		def := &r.Workflow.Steps[i]
		for _, a := range s.Attempts {
			if ranTests(def, a) {
				key := stepKey(r, def)
				steps[key] = &testedStep{Key: key, Run: r.ID, Attempts: steps.at(key).Attempts + 1, Flaky: map[testName]bool{}}
			}
		}
	}
	return steps
}

// addTests reads the reports that the ledgers lack. An unavailable report must not keep its run from
// being archived, so its entry is marked as incomplete and its run is returned.
func (w *writer) addTests(ctx context.Context, runs []*ci.Run, sc scope) (unavailable map[ci.RunID]bool, _ error) {
	unavailable = map[ci.RunID]bool{}
	done := map[*ci.Run]bool{}
	for _, r := range runs {
		due, err := w.lacksTests(ctx, r, sc)
		if err != nil {
			return nil, err
		}
		if !due || done[r] {
			continue
		}
		compared := w.sameCode(r, runs)
		reading, cancel := context.WithTimeout(ctx, callTimeout)
		reports, err := w.cfg.Results.Read(reading, compared)
		cancel()
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		flaky := results.Flakes(reports)
		for _, o := range compared {
			done[o] = true
			unavailable[o.ID] = err != nil
			for _, t := range withResults(o, reports, flaky) {
				t.Incomplete = t.Incomplete || err != nil
				w.added.at(o.CreatedAt).addTests(idOf(o.ID, t.Key.Step), *t)
			}
		}
	}
	return unavailable, nil
}

func (w *writer) lacksTests(ctx context.Context, r *ci.Run, sc scope) (bool, error) {
	for _, t := range testedSteps(r) {
		d, err := w.day(ctx, dayOf(r.CreatedAt))
		if err != nil {
			return false, err
		}
		stored := d.Tests[idOf(r.ID, t.Key.Step)]
		if sc == allRunsAndReports || stored.Attempts < t.Attempts || stored.Incomplete {
			return true, nil
		}
	}
	return false, nil
}

// sameCode returns r, and the runs of the state and of the batch that can show its tests to be flaky.
func (w *writer) sameCode(r *ci.Run, others []*ci.Run) []*ci.Run {
	runs := results.WithSiblings(w.cfg.View(), r)
	hasCode := r.Source.SHA != "" || r.Source.Archive != ""
	for _, o := range others {
		same := hasCode && o.Source.SHA == r.Source.SHA && o.Source.Archive == r.Source.Archive && o.WorkflowID() == r.WorkflowID()
		if same && len(runs) < maxCompared && !slices.ContainsFunc(runs, func(listed *ci.Run) bool { return listed.ID == o.ID }) {
			runs = append(runs, o)
		}
	}
	return slices.DeleteFunc(runs, isDebug)
}

// withResults returns the entries of a run. A flake counts for the run in which the test failed.
func withResults(r *ci.Run, reports []*results.Report, flaky func(*results.Report, *testreport.Test) bool) table[testedStep] {
	steps := testedSteps(r)
	for _, report := range reports {
		if report.Run != r || !ranTests(report.Def, report.Attempt) {
			continue
		}
		step := steps[stepKey(r, report.Def)]
		lost := report.Attempt.State == ci.AttemptLost // it has left no report
		step.Incomplete = step.Incomplete || (report.Unread && !lost)
		for i := range report.Tests {
			test := &report.Tests[i]
			failedHere := test.Flaky || test.Result == testreport.Failed
			switch {
			case !failedHere || !flaky(report, test):
			case len(step.Flaky) == maxFlakes:
				step.Incomplete = true
			default:
				step.Flaky[testName{Suite: ci.Cut(test.Suite, maxName), Name: ci.Cut(test.Name, maxName), Unmasked: report.MayHoldSecrets()}] = true
			}
		}
	}
	return steps
}

// flakiness adds up the entries of one step. The order of the fields is stored.
type flakiness struct {
	_                struct{} `cbor:",toarray"`
	Runs, Incomplete int
	Tests            map[testName]flakes
}

type flakes struct {
	_    struct{} `cbor:",toarray"`
	Runs int
	Last ci.RunID
}

func (f *flakiness) count(t *testedStep) {
	f.Runs++
	if t.Incomplete {
		f.Incomplete++
	}
	for name := range t.Flaky {
		f.addTest(name, flakes{Runs: 1, Last: t.Run})
	}
}

func (f *flakiness) addTest(name testName, n flakes) {
	if f.Tests == nil {
		f.Tests = map[testName]flakes{}
	}
	old := f.Tests[name]
	f.Tests[name] = flakes{Runs: old.Runs + n.Runs, Last: max(old.Last, n.Last)}
}
