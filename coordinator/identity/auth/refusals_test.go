package auth

import (
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/id"
)

func TestRefusalsAreToldOnceAMinute(t *testing.T) {
	t.Parallel()
	var r Refusals
	now := time.Unix(1000, 0)
	if !r.due("a", now) || r.due("a", now.Add(59*time.Second)) || !r.due("b", now) {
		t.Error("not once for each within a minute")
	}
	if !r.due("a", now.Add(time.Minute)) {
		t.Error("not again after a minute")
	}
	told := 0
	for range 10 * maxRefusals {
		if r.due(id.New(), now.Add(time.Minute)) {
			told++
		}
	}
	if told >= maxRefusals {
		t.Errorf("%d strangers filled the log", told)
	}
}
