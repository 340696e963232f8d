package shardplan

import (
	"context"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/runs/results"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/shardcheck"
	"github.com/slipway-ci/slipway/shared/runs/testreport"
)

// The outcomes of a share.
const (
	Pending     = "pending"
	Complete    = "complete"
	Missing     = "missing"
	Unconfirmed = "unconfirmed"
	Unchecked   = "unchecked"
)

// Comparison is a plan with its outcome.
type Comparison struct {
	Split  *ci.TestSplit
	Shares []Share
	// MayHoldSecrets is set if the step receives secrets, and its agent has not masked the names.
	MayHoldSecrets bool
}

// Share is the part of one shard, and what its latest attempt has reported.
type Share struct {
	Def     *ci.Step
	Step    *ci.StepRun
	Outcome string
	// Message has no name of a test.
	Message string
	Count   int
	// Tests is empty if the names are not stored. Absent has those that are Missing or Unconfirmed.
	Tests, Absent   []string
	ReportedSeconds float64
}

// CompareAll returns the plans of a run that have a wanted shard. It returns none without a bucket.
func (l Lists) CompareAll(ctx context.Context, r *ci.Run, wanted func(ci.Step) bool, reports []*results.Report) (plans []*Comparison, _ error) {
	if l.Bucket == nil || r.Debug != nil { // a debug run has one shard, and no reports
		return nil, nil
	}
	for i := range r.Workflow.Steps {
		v := r.Workflow.Steps[i].Variant
		if v == nil || v.Shard > 0 || !slices.ContainsFunc(r.Workflow.Steps[i:i+v.Shards], wanted) {
			continue
		}
		c, err := l.Compare(ctx, r, i, reports)
		if err != nil {
			return nil, err
		}
		if c != nil {
			plans = append(plans, c)
		}
	}
	return plans, nil
}

// Compare returns the plan of the shards that begin with a run's step at index first, or nil if they have none.
// reports may include those of other runs and steps. An error means that the bucket is unavailable.
func (l Lists) Compare(ctx context.Context, r *ci.Run, first int, reports []*results.Report) (*Comparison, error) {
	def := &r.Workflow.Steps[first]
	split, _ := state.SplitOf(r, def.ID)
	if split == nil {
		return nil, nil
	}
	list, err := l.load(ctx, r, def.ID)
	if err != nil {
		return nil, err
	}
	c := &Comparison{Split: split, Shares: make([]Share, def.Variant.Shards)}
	shardOf := unpack(split.Shards, split.Tests, len(c.Shares))
	for _, shard := range shardOf {
		c.Shares[shard].Count++
	}
	var matcher *shardcheck.Matcher
	if list != nil {
		c.MayHoldSecrets = def.ReceivesSecrets() && !list.Masked
		matcher = shardcheck.NewMatcher(list.Tests)
		for i, shard := range shardOf {
			c.Shares[shard].Tests = append(c.Shares[shard].Tests, list.Tests[i])
		}
	}
	for i := range c.Shares {
		s := &c.Shares[i]
		s.Def = &r.Workflow.Steps[first+i]
		s.Step = r.Steps[first+i]
		content := latestContent(reports, s.Step)
		for _, seconds := range ownSeconds(content.Tests) {
			s.ReportedSeconds += seconds
		}
		s.judge(split, matcher, shardOf, content)
	}
	return c, nil
}

func latestContent(reports []*results.Report, step *ci.StepRun) *results.Content {
	for _, r := range reports {
		if r.Step == step && r.Latest() {
			return r.Content
		}
	}
	return &results.Content{}
}

// judge sets the outcome. matcher is nil if the names are not stored.
func (s *Share) judge(split *ci.TestSplit, matcher *shardcheck.Matcher, shardOf []int, content *results.Content) {
	last := s.Step.Last()
	running := last != nil && last.Live()
	took := last != nil && last.TookShare
	hasJUnit := slices.ContainsFunc(s.Def.Artifacts, func(a ci.ArtifactSpec) bool { return a.Report() == ci.ReportJUnit })
	s.Outcome = Unchecked
	switch {
	case running || !s.Step.State.Terminal():
		s.Outcome = Pending
	case !split.Tracked:
		s.Message = "the plan was created before all coordinators were upgraded"
	case matcher == nil:
		s.Message = "the names of the tests are not in the bucket"
	case took && !hasJUnit:
		s.Message = "the step has no JUnit reports; name them with the key tests"
	default:
		s.record(matcher.Compare(shardOf, s.Def.Variant.Shard, reportsOf(content)), took)
	}
}

func (s *Share) record(v shardcheck.Verdict, took bool) {
	if len(v.Absent) == 0 {
		s.Outcome = Complete
		return
	}
	s.Outcome = Missing
	if v.Doubt != "" {
		s.Outcome = Unconfirmed
	}
	s.Absent = v.Absent
	s.Message = v.Summary()
	switch {
	case s.Step.State != ci.StepPassed:
		s.Message += " (shard " + string(s.Step.State) + ")"
	case !took:
		s.Message += " (the shard did not call `slipway step split`)"
	}
}

func reportsOf(content *results.Content) shardcheck.Reports {
	reports := shardcheck.Reports{EmptySuites: content.EmptySuites, Unread: content.Unread}
	for i := range content.Tests {
		reports.Cases = append(reports.Cases, caseOf(&content.Tests[i]))
	}
	return reports
}

func caseOf(t *testreport.Test) shardcheck.Case {
	return shardcheck.Case{File: t.File, Suite: t.Suite, SuiteFile: t.SuiteFile, Name: t.Name}
}
