package pipeline

import (
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/shared/service"
)

func TestLastDifferent(t *testing.T) {
	t.Parallel()
	type d = service.Deployment
	a, b, c := d{Release: "a"}, d{Release: "b"}, d{Release: "c"}
	restart := d{Release: "b", Kind: service.KindRestart}
	rotated := d{Release: "b", Kind: service.KindRestart, Secrets: []service.PinnedSecret{{Version: 2}}}
	back := func(release string, to int) d { return d{Release: release, Kind: service.KindRollback, Restores: to} }
	for name, tt := range map[string]struct {
		history []d // oldest first
		want    int
	}{
		"first deployment":         {[]d{a}, 0},
		"previous release":         {[]d{a, b}, 1},
		"after restarts":           {[]d{a, b, restart, restart}, 1},
		"after a second deploy":    {[]d{a, b, b}, 1},
		"only restarts":            {[]d{b, restart}, 0},
		"new secret version":       {[]d{a, b, rotated}, 2},
		"new configuration":        {[]d{a, b, {Release: "b", Config: service.Config{Replicas: 2}}}, 2},
		"second rollback":          {[]d{a, b, c, back("b", 2)}, 1},
		"restart after a rollback": {[]d{a, b, c, back("b", 2), restart}, 1},
		"nothing further back":     {[]d{b, c, back("b", 1), restart}, 0},
		"deploy after a rollback":  {[]d{a, b, back("a", 1), c}, 3},
		"during a rollout":         {[]d{a, b, {Release: "c", Phase: service.PhaseRolling}}, 2},
		"during a restart":         {[]d{a, b, {Release: "b", Kind: service.KindRestart, Phase: service.PhaseRolling}}, 1},
		"failed rollout":           {[]d{a, {Release: "b", Phase: service.PhaseFailed}, c}, 1},
		"failed verification":      {[]d{a, {Release: "b", Verification: service.VerificationFailed}, c}, 1},
		"undone, then blocked":     {[]d{a, {Release: "blocked"}, b, back("blocked", 2), c}, 1},
	} {
		var history []*d
		for i, entry := range tt.history {
			if entry.Number = i + 1; entry.Phase == "" {
				entry.Phase = service.PhaseSucceeded
			}
			history = slices.Insert(history, 0, &entry)
		}
		got := 0
		if target := lastDifferent(history, history[0], func(d *d) bool { return d.Release != "blocked" }); target != nil {
			got = target.Number
		}
		if got != tt.want {
			t.Errorf("%s: deployment %d, want %d", name, got, tt.want)
		}
	}
}
