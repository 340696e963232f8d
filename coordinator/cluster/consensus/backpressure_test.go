package consensus

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestFullQueueIsBackPressureOnAFollowerToo(t *testing.T) {
	t.Parallel()
	q := &queue{open: true, bytes: maxWaitingBytes}
	_, full := q.push(&request{cmd: []byte("x")})
	forward := func(err error) error { return outcomeFrom(outcomeMessage(outcome{err: err})).err }
	if got := forward(full); !ci.IsBackPressure(full) || !ci.IsBackPressure(got) || got.Error() != full.Error() {
		t.Errorf("the leader has %v and the follower %v, want the same back-pressure", full, got)
	}
	if got := forward(ci.Errorf(ci.Exhausted, "the limit is 7")); ci.KindOf(got) != ci.Exhausted || ci.IsBackPressure(got) {
		t.Errorf("a quota became %s: %v", ci.KindOf(got), got)
	}
}
