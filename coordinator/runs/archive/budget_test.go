package archive

import (
	"maps"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestTenantsShareOneBudget(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		budget int // in runs
		want   map[ci.TenantID]int
	}{
		"everything fits":                 {12, map[ci.TenantID]int{"a": 3, "b": 9}},
		"only the busy tenant loses runs": {8, map[ci.TenantID]int{"a": 3, "b": 5}},
		"both exceed their share":         {4, map[ci.TenantID]int{"a": 2, "b": 2}},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t)
			b.wall = time.Now()
			var newest ci.RunID
			for n := range 3 {
				b.run("a", n, true)
			}
			for n := range 9 {
				newest = b.run("b", 10+n, true)
				b.run("a", 20+n, false) // a queue does not displace history
			}
			b.k.Policy.MaxTotalBytes = c.budget * b.s.View().Weight(b.s.View().Run(newest))
			_, err := b.k.pass(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			kept := map[ci.TenantID]int{}
			b.s.View().FinishedRuns(func(r *ci.Run) bool {
				kept[r.Tenant]++
				return true
			})
			if !maps.Equal(kept, c.want) || b.s.View().Run(newest) == nil {
				t.Errorf("kept %v, want %v with the newest run", kept, c.want)
			}
		})
	}
}
