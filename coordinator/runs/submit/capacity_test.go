package submit

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestRunsAreRefusedBeforeMemoryIsFull(t *testing.T) {
	t.Parallel()
	b := newBed(t)
	b.cfg.Memory = 32 << 20
	req := b.request("steps: [{ id: a, run: " + strings.Repeat("x", 50_000) + " }]")
	for _, c := range []struct {
		tenant  ci.TenantID
		refusal string
		atLeast int
	}{
		{"first", "tenant first take more than 4 MiB", 4 << 20},
		{"second", "take more than", 3 << 20},
		{"third", "all tenants take more than 8 MiB", guaranteedBytes},
	} {
		b.must(&state.CreateTenant{Tenant: ci.Tenant{ID: c.tenant}})
		req.Tenant = c.tenant
		var err error
		for n := 0; err == nil && n < 200; n++ {
			_, err = b.Submit(t.Context(), req)
		}
		if ci.KindOf(err) != ci.Exhausted || !strings.Contains(err.Error(), c.refusal) {
			t.Fatalf("tenant %s: got %v, want %q", c.tenant, err, c.refusal)
		}
		if !strings.Contains(strings.Join(b.MemoryWarnings(), "\n"), c.refusal) {
			t.Errorf("the status lacks %q: %q", c.refusal, b.MemoryWarnings())
		}
		has := b.store.View().TenantBytes(c.tenant)
		if has < c.atLeast {
			t.Errorf("tenant %s was refused at %d bytes, below %d", c.tenant, has, c.atLeast)
		}
	}
}
