package ci

import (
	"fmt"
	"testing"
)

func TestBackPressureIsNotAQuota(t *testing.T) {
	t.Parallel()
	full := BackPressuref("%d changes wait;", 7)
	if full.Error() != "7 changes wait; try again later" || KindOf(full) != Exhausted {
		t.Errorf("the error is %s: %q", KindOf(full), full)
	}
	for name, c := range map[string]struct {
		err  error
		want bool
	}{
		"a full queue":             {full, true},
		"wrapped":                  {fmt.Errorf("cannot submit: %w", full), true},
		"turned into another kind": {Errorf(Conflict, "%w", full), false},
		"a quota":                  {Errorf(Exhausted, "the limit is 7"), false},
	} {
		forwarded := RestoreBackPressure(&Error{Kind: KindOf(c.err), Msg: c.err.Error()})
		if IsBackPressure(c.err) != c.want || IsBackPressure(forwarded) != c.want {
			t.Errorf("%s: %v here and %v after forwarding, want %v", name, IsBackPressure(c.err), IsBackPressure(forwarded), c.want)
		}
		if forwarded.Error() != c.err.Error() || KindOf(forwarded) != KindOf(c.err) {
			t.Errorf("%s: forwarding changed the error to %s: %q", name, KindOf(forwarded), forwarded)
		}
	}
}
