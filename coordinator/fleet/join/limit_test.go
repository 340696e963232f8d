package join

import (
	"fmt"
	"testing"
	"time"
)

func TestLimiter(t *testing.T) {
	t.Parallel()
	l, now := newLimiter(), time.Unix(1000, 0)
	for i := range burst {
		if !l.allow("a", now) {
			t.Fatalf("call %d of a burst was refused", i)
		}
	}
	if l.allow("a", now) {
		t.Error("more than a burst at once")
	}
	if !l.allow("b", now) {
		t.Error("one address keeps another out")
	}
	now = now.Add(time.Second)
	for i := range perSecond {
		if !l.allow("a", now) {
			t.Errorf("call %d of a second's was refused", i)
		}
	}
	if l.allow("a", now) {
		t.Error("more than a second's worth came back")
	}
	for i := range 2 * maxCallers {
		l.allow(fmt.Sprint(i), now)
	}
	if len(l.buckets) > maxCallers {
		t.Errorf("%d addresses are remembered", len(l.buckets))
	}
}
