// Package shardplan divides a list of tests among the shards of a step, by their durations in
// earlier JUnit reports.
//
// The first shard that asks gets a plan, which the replicated state then holds for all shards and
// retries. It is not in the bucket, because not every S3 server has a conditional PUT, and because
// a retry must find it during an outage and after a lifecycle rule has run. Durations only affect
// the balance: whatever they are, each test of the list is in exactly one shard.
package shardplan

import (
	"context"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/slipway-ci/slipway/coordinator/runs/results"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/testsplit"
)

// historyTimeout bounds how long a slow bucket delays the shards.
const historyTimeout = 20 * time.Second

// Config configures a Planner.
type Config struct {
	View     func() *state.View
	Proposer state.Proposer
	// CatchUp waits until View has everything that the leader has committed.
	CatchUp func(context.Context) error
	// Read is results.Reader.Read.
	Read func(context.Context, []*ci.Run) ([]*results.Report, error)
	// Lists receives the names of each plan.
	Lists Lists
	// Agent authenticates a request on the node port.
	Agent func(*http.Request) (ci.AgentID, error)
	Log   *slog.Logger
}

// Planner answers `slipway step split` on any coordinator.
type Planner struct {
	cfg Config
	// planning saves the shards that ask concurrently from each computing a plan.
	planning singleflight.Group
}

// New returns a Planner.
func New(cfg Config) *Planner { return &Planner{cfg: cfg} }

// Split returns the plan for the step of an attempt, and creates it if there is none. It returns
// ci.Conflict if the plan is for another list.
func (p *Planner) Split(ctx context.Context, ref state.AttemptRef, req testsplit.Request) (testsplit.Answer, error) {
	err := validate(req)
	if err != nil {
		return testsplit.Answer{}, err
	}
	r := p.cfg.View().Run(ref.Run)
	if r == nil {
		return testsplit.Answer{}, ci.Errorf(ci.NotFound, "there is no run %s", ref.Run)
	}
	def := r.Workflow.Step(ref.Step)
	if def.Variant == nil || def.Variant.Shards <= 1 {
		return testsplit.Answer{Count: 1, Shards: make([]int, len(req.Tests)), Note: "the step has one shard"}, nil
	}
	split, by := state.SplitOf(r, ref.Step)
	if split == nil {
		split, by, err = p.create(ctx, r, ref, req)
		if err != nil {
			return testsplit.Answer{}, err
		}
	}
	if split.Tests != len(req.Tests) || split.Digest != digestOf(req) {
		return testsplit.Answer{}, errOtherList(split, by, req)
	}
	if split.Tracked {
		err = p.track(ctx, ref, split, req)
		if err != nil {
			return testsplit.Answer{}, err
		}
	}
	a := testsplit.Answer{
		Index: def.Variant.Shard, Count: def.Variant.Shards, Shards: unpack(split.Shards, split.Tests, def.Variant.Shards),
		Timed: split.Timed, Millis: split.Millis, Note: split.Note,
	}
	for _, run := range split.From {
		a.From = append(a.From, string(run))
	}
	return a, nil
}

// track records what the plan's outcome needs: that the attempt takes its share, and the names.
func (p *Planner) track(ctx context.Context, ref state.AttemptRef, split *ci.TestSplit, req testsplit.Request) error {
	r := p.cfg.View().Run(ref.Run)
	if r == nil {
		return ci.Errorf(ci.NotFound, "there is no run %s", ref.Run)
	}
	attempt := r.Step(ref.Step).Attempt(ref.Attempt)
	if attempt == nil || !attempt.TookShare {
		op := &state.SplitTests{Run: ref.Run, Step: ref.Step, Attempt: ref.Attempt, Split: ci.TestSplit{Digest: split.Digest}, Take: true}
		_, err := p.cfg.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: op})
		if err != nil {
			return err
		}
	}
	// Tests must run while the bucket is unavailable. The next shard tries again.
	err := p.cfg.Lists.save(ctx, r, ref.Step, req)
	if err != nil {
		p.cfg.Log.WarnContext(ctx, "cannot store the test names of a shard plan", "run", r.ID, "step", ref.Step, "error", err)
	}
	return nil
}

func validate(req testsplit.Request) error {
	if len(req.Tests) > testsplit.MaxTests {
		return ci.Errorf(ci.Invalid, "the list has more than %d tests", testsplit.MaxTests)
	}
	for i := 1; i < len(req.Tests); i++ {
		if req.Tests[i-1] >= req.Tests[i] {
			return ci.Errorf(ci.Invalid, "entry %d of the list is a duplicate or out of order", i+1)
		}
	}
	return nil
}

// digestOf identifies a valid list.
func digestOf(req testsplit.Request) string {
	return fmt.Sprintf("%x", sha256.Sum256([]byte(strings.Join(req.Tests, "\n"))))
}

func errOtherList(split *ci.TestSplit, by string, req testsplit.Request) error {
	difference := fmt.Sprintf("this list has %d tests, but the plan is for the %d that %s listed", len(req.Tests), split.Tests, by)
	if len(req.Tests) == split.Tests {
		difference = fmt.Sprintf("this list has other names than the %d tests that %s listed for the plan", split.Tests, by)
	}
	return ci.Errorf(ci.Conflict, "%s. All shards and retries of a run must list the same tests: "+
		"check for random, generated or shard-specific names, then start a new run", difference)
}

// create proposes a plan, and returns the one that the state has afterwards. That may be another shard's.
func (p *Planner) create(ctx context.Context, r *ci.Run, ref state.AttemptRef, req testsplit.Request) (split *ci.TestSplit, by string, _ error) {
	def := r.Workflow.Step(ref.Step)
	key := fmt.Sprintf("%s %q %q %d %s", r.ID, def.Variant.Group, def.Variant.Matrix, def.Variant.Shards, digestOf(req))
	planned, err, _ := p.planning.Do(key, func() (any, error) {
		// Other shards wait for the result, so the first caller's cancellation must not spoil it.
		return p.plan(context.WithoutCancel(ctx), r, def, req), nil
	})
	if err != nil {
		return nil, "", err
	}
	op := &state.SplitTests{Run: ref.Run, Step: ref.Step, Attempt: ref.Attempt, Split: planned.(ci.TestSplit), Take: true}
	_, err = p.cfg.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: op})
	if err != nil {
		return nil, "", err
	}
	r = p.cfg.View().Run(ref.Run)
	if r != nil {
		split, by = state.SplitOf(r, ref.Step)
	}
	if split == nil {
		return nil, "", ci.Errorf(ci.Unavailable, "run %s no longer has the plan; try again", ref.Run)
	}
	return split, by, nil
}

// plan divides the tests by count if no report can be read. That is safe, because it is only a proposal.
func (p *Planner) plan(ctx context.Context, r *ci.Run, def *ci.Step, req testsplit.Request) ci.TestSplit {
	ctx, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()
	t := newTimings(req.Tests)
	for _, earlier := range history(p.cfg.View(), r, def) {
		reports, err := p.cfg.Read(ctx, []*ci.Run{earlier})
		if err != nil {
			p.cfg.Log.WarnContext(ctx, "cannot read earlier test reports to balance shards", "run", r.ID, "step", def.ID, "error", err)
			t.unreadable = true
			break
		}
		t.add(earlier.ID, reports)
	}
	return planOf(req, def.Variant.Shards, t)
}
