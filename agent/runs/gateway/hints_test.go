package gateway

import (
	"fmt"
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

// A reconnecting agent with many attempts receives all their hints, in pages.
func TestHintsComeInPortions(t *testing.T) {
	t.Parallel()
	h := newHints()
	var want, got []ci.AttemptID
	for n := range 3 * maxHints / 2 {
		attempt := ci.AttemptID(fmt.Sprint(n))
		h.open(attempt)
		h.put(Hint{attempt, "complete", []byte("SUCCESS")})
		want = append(want, attempt)
	}
	for since := (Mark{}); ; {
		found, _ := h.after(since)
		if len(found.New) == 0 {
			break
		}
		if len(found.New) > maxHints {
			t.Errorf("%d at once", len(found.New))
		}
		for _, hint := range found.New {
			got = append(got, hint.Attempt)
		}
		since = found.Mark
	}
	if !slices.Equal(got, want) {
		t.Errorf("told of %q, want %q", got, want)
	}
}
