package archive

import (
	"cmp"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/walltime"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Policy says what the state keeps of what is over.
type Policy struct {
	Runs      time.Duration // how long after its end a run stays
	MaxRuns   int           // how many finished runs stay, however young
	MaxBytes  int           // how much memory the runs of one tenant take before the finished ones go
	MaxIdle   int           // how much memory workflows take that no run uses; they count for no tenant
	Audit     time.Duration // how long an audit entry stays
	MaxAudit  int           // how many audit entries stay, however young
	MaxEvents int           // how many events stay; 0 leaves the state's limit of 100,000

	Caches        time.Duration // how long a remote cache stays in the bucket after its last upload
	MaxCacheBytes int64         // the total size of one tenant's remote caches

	// MaxTotalBytes limits the memory of all tenants' finished runs. Zero means no limit.
	MaxTotalBytes int
}

// WithDefaults fills what is left out.
func (p Policy) WithDefaults() Policy {
	const day = 24 * time.Hour
	return Policy{
		Runs: cmp.Or(p.Runs, 30*day), MaxRuns: cmp.Or(p.MaxRuns, 10_000), MaxBytes: cmp.Or(p.MaxBytes, 512<<20),
		MaxIdle: cmp.Or(p.MaxIdle, 256<<20), MaxTotalBytes: p.MaxTotalBytes,
		Audit: cmp.Or(p.Audit, 90*day), MaxAudit: cmp.Or(p.MaxAudit, 100_000), MaxEvents: p.MaxEvents,
		Caches: cmp.Or(p.Caches, 7*day), MaxCacheBytes: cmp.Or(p.MaxCacheBytes, 50<<30),
	}
}

// runs returns the oldest runs that need not stay, at most n.
func (p Policy) runs(v *state.View, now time.Time, n int) (due []*ci.Run) {
	limit, over := now.Add(-p.Runs), v.Finished()-p.MaxRuns
	heavy := p.excess(v)
	v.FinishedRuns(func(r *ci.Run) bool {
		if over <= 0 && len(heavy) == 0 && r.CreatedAt.After(limit) {
			return walltime.Future(r.CreatedAt, now) // otherwise, so are all that follow
		}
		if over > 0 || heavy[r.Tenant] > 0 || r.FinishedAt.Before(limit) {
			due = append(due, r)
			over--
			if heavy[r.Tenant] -= v.Weight(r); heavy[r.Tenant] <= 0 {
				delete(heavy, r.Tenant)
			}
		}
		return len(due) < n
	})
	return due
}

// audit returns the oldest piece of the audit if all of it need not stay.
func (p Policy) audit(v *state.View, now time.Time) []state.AuditRow {
	piece := v.AuditPiece()
	if len(piece) == 0 {
		return nil
	}
	here, _ := v.AuditEntries()
	if here > p.MaxAudit || piece[len(piece)-1].Entry.At.Before(now.Add(-p.Audit)) {
		return piece
	}
	return nil
}
