package backpressure

import (
	"fmt"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestBackPressureIsNotAQuota(t *testing.T) {
	t.Parallel()
	full := Errorf("%d changes wait;", 7)
	if full.Error() != "7 changes wait; try again later" || ci.KindOf(full) != ci.Exhausted {
		t.Errorf("the error is %s: %q", ci.KindOf(full), full)
	}
	for name, c := range map[string]struct {
		err  error
		want bool
	}{
		"a full queue":             {full, true},
		"wrapped":                  {fmt.Errorf("cannot submit: %w", full), true},
		"turned into another kind": {ci.Errorf(ci.Conflict, "%w", full), false},
		"a quota":                  {ci.Errorf(ci.Exhausted, "the limit is 7"), false},
	} {
		forwarded := Restore(&ci.Error{Kind: ci.KindOf(c.err), Msg: c.err.Error()})
		if Is(c.err) != c.want || Is(forwarded) != c.want {
			t.Errorf("%s: %v here and %v after forwarding, want %v", name, Is(c.err), Is(forwarded), c.want)
		}
		if forwarded.Error() != c.err.Error() || ci.KindOf(forwarded) != ci.KindOf(c.err) {
			t.Errorf("%s: forwarding changed the error to %s: %q", name, ci.KindOf(forwarded), forwarded)
		}
	}
}
