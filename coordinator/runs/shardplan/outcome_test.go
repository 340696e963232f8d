package shardplan

import (
	"fmt"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// take starts a shard, which asks for its share of four tests. That of shard 1 is b and d.
func (b *bed) take(run ci.RunID, shard int) state.AttemptRef {
	ref := b.start(run, shard)
	_, err := New(b.config()).Split(b.Context(), ref, request("a", "b", "c", "d"))
	b.check(err)
	return ref
}

func (b *bed) pass(ref state.AttemptRef, cases string) {
	b.finish(ref, ci.AttemptSucceeded, cases)
	generation := b.view().Run(ref.Run).Step(ref.Step).Generation
	b.must(&state.EndStep{Run: ref.Run, Step: ref.Step, Generation: generation, State: ci.StepPassed, Result: ref.Attempt})
}

func TestOutcomeOfAShare(t *testing.T) {
	t.Parallel()
	both := passed("b", 1) + passed("d", 2)
	for name, tt := range map[string]struct {
		play func(b *bed, run ci.RunID)
		want string
	}{
		"running":          {func(b *bed, run ci.RunID) { b.take(run, 1) }, "pending []"},
		"all results":      {func(b *bed, run ci.RunID) { b.pass(b.take(run, 1), both) }, "complete []"},
		"an omission":      {func(b *bed, run ci.RunID) { b.pass(b.take(run, 1), passed("b", 1)) }, "missing [d]"},
		"a damaged report": {func(b *bed, run ci.RunID) { b.pass(b.take(run, 1), passed("b", 1)+"<") }, "unconfirmed [d]"},
		"a result of a replaced attempt": {func(b *bed, run ci.RunID) {
			b.finish(b.take(run, 1), ci.AttemptFailed, failed("d", 1))
			b.pass(b.take(run, 1), passed("b", 1))
		}, "missing [d]"},
		"a shard that does not split": {func(b *bed, run ci.RunID) {
			b.take(run, 0)
			b.pass(b.start(run, 1), "")
		}, "missing [b d] no result for 2 tests of the shard's share (the shard did not call"},
		"an outage during the only call": {func(b *bed, run ci.RunID) {
			b.bucket.Down(true)
			ref := b.take(run, 1)
			b.bucket.Down(false)
			b.pass(ref, both)
		}, "unchecked []"},
		"an outage during the first call": {func(b *bed, run ci.RunID) {
			b.bucket.Down(true)
			b.take(run, 0)
			b.bucket.Down(false)
			b.pass(b.take(run, 1), both)
		}, "complete []"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t)
			run := b.submit("shards: 2", ci.Run{})
			tt.play(b, run)
			r := b.view().Run(run)
			reports, err := b.config().Read(t.Context(), []*ci.Run{r})
			b.check(err)
			c, err := b.config().Lists.Compare(t.Context(), r, 0, reports)
			b.check(err)
			share := c.Shares[1]
			got := fmt.Sprintln(share.Outcome, share.Absent, share.Message)
			if !strings.HasPrefix(got, tt.want) {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}
