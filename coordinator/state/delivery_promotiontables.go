package state

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// The delivery tables in Changes.Tables. Changes.Services has the keys whose promotions may advance.
const (
	PromotionsTable = "promotion"
	PipelinesTable  = "pipeline"
	BuildsTable     = "build"
)

const (
	// A finished promotion is deleted after promotionLife, or when its key has keptPromotions
	// newer ones. One that needs a review stays.
	promotionLife  = 90 * 24 * time.Hour
	keptPromotions = 30
	buildLife      = 7 * 24 * time.Hour

	promotionsByKey     = 0 // service, key, sequence, ID
	promotionsOpen      = 1 // key, ID
	promotionsByEnd     = 2 // time, ID
	promotionsByRelease = 3 // release, ID; of open ones

	pipelinesWithBlocks = 0 // tenant, service
)

// promotionTables survive a restore, like the deployments that they describe.
type promotionTables struct {
	promotions *table[string, *promotion.Promotion]
	pipelines  *table[string, *promotion.Pipeline]
	days       *table[string, *promotion.Day]
	builds     *table[ci.RunID, *promotion.Build]
}

var promotionTable = register(tableSpec[string, *promotion.Promotion]{
	name: PromotionsTable, field: func(t *tables) **table[string, *promotion.Promotion] { return &t.promotions },
	less: cmp.Less[string], key: func(p *promotion.Promotion) string { return p.ID }, watched: true, survivesRestore: true,
	indexes: indexed(func(p *promotion.Promotion, emit func(string)) {
		emit(join(p.Key.Service, p.Key.String(), sortable(ci.ClusterTime(p.Seq)), p.ID))
	}, func(p *promotion.Promotion, emit func(string)) {
		if !p.State.Final() {
			emit(join(p.Key.String(), p.ID))
		}
	}, func(p *promotion.Promotion, emit func(string)) {
		if p.State.Final() && !p.NeedsReview() {
			emit(join(sortable(p.Finished), p.ID))
		}
	}, func(p *promotion.Promotion, emit func(string)) {
		if !p.State.Final() {
			emit(join(p.Release, p.ID))
		}
	}),
	events: (*recorder).promotion,
	sweep: func(t *tables, now ci.ClusterTime, limit int) {
		for _, s := range expiredKeys(t.promotions.indexes[promotionsByEnd], now, promotionLife, limit) {
			t.promotions.delete(afterTime(s))
		}
	},
})

var pipelineTable = register(tableSpec[string, *promotion.Pipeline]{
	name: PipelinesTable, field: func(t *tables) **table[string, *promotion.Pipeline] { return &t.pipelines },
	less: cmp.Less[string], key: func(p *promotion.Pipeline) string { return p.Service }, watched: true, survivesRestore: true,
	indexes: indexed(func(p *promotion.Pipeline, emit func(string)) {
		if len(p.Blocks) > 0 {
			emit(join(string(p.Tenant), p.Service))
		}
	}),
	events: (*recorder).pipeline,
})

func dayKey(d *promotion.Day) string { return join(d.Key.Service, d.Key.Environment, d.Date) }

var dayTable = register(tableSpec[string, *promotion.Day]{
	name: "delivery_day", field: func(t *tables) **table[string, *promotion.Day] { return &t.days },
	less: cmp.Less[string], key: dayKey, survivesRestore: true,
	indexes: indexed(func(d *promotion.Day, emit func(string)) { emit(join(sortable(d.Created), dayKey(d))) }),
	sweep: func(t *tables, now ci.ClusterTime, limit int) {
		for _, s := range expiredKeys(t.days.indexes[0], now, promotion.MetricsDays*24*time.Hour, limit) {
			t.days.delete(afterTime(s))
		}
	},
})

var buildTable = register(tableSpec[ci.RunID, *promotion.Build]{
	name: BuildsTable, field: func(t *tables) **table[ci.RunID, *promotion.Build] { return &t.builds },
	less: cmp.Less[ci.RunID], key: func(b *promotion.Build) ci.RunID { return b.Run }, watched: true,
	indexes: indexed(func(b *promotion.Build, emit func(string)) { emit(join(sortable(b.Queued), string(b.Run))) }),
	sweep: func(t *tables, now ci.ClusterTime, limit int) {
		for _, s := range expiredKeys(t.builds.indexes[0], now, buildLife, limit) {
			t.builds.delete(ci.RunID(afterTime(s)))
		}
	},
})

// Promotion returns the promotion with an ID, or nil.
func (v *View) Promotion(id string) *promotion.Promotion {
	p, _ := v.t.promotions.get(id)
	return p
}

// Promotions returns the retained promotions of a service in an environment or a sandbox, oldest first.
func (v *View) Promotions(k service.Key) []*promotion.Promotion {
	return v.promotionsAt(join(k.Service, k.String()) + sep)
}

// ServicePromotions returns the retained promotions of a service, by key and then oldest first.
func (v *View) ServicePromotions(name string) []*promotion.Promotion {
	return v.promotionsAt(name + sep)
}

func (v *View) promotionsAt(prefix string) (list []*promotion.Promotion) {
	for _, s := range keysUnder(v.t.promotions.indexes[promotionsByKey], prefix) {
		list = append(list, v.Promotion(split(s)[3]))
	}
	return list
}

// OpenPromotions returns the promotions of all tenants that have not ended, by key.
func (v *View) OpenPromotions() (list []*promotion.Promotion) {
	for _, s := range keysUnder(v.t.promotions.indexes[promotionsOpen], "") {
		list = append(list, v.Promotion(split(s)[1]))
	}
	return list
}

// HasOpenPromotion reports whether a key has a promotion that has not ended.
func (v *View) HasOpenPromotion(k service.Key) bool {
	return v.t.promotions.indexes[promotionsOpen].has(k.String())
}

// ActivePromotion returns the promotion that holds a key, or nil.
func (v *View) ActivePromotion(k service.Key) *promotion.Promotion {
	for _, p := range v.Promotions(k) {
		if p.State.Active() {
			return p
		}
	}
	return nil
}

// Pipeline returns the delivery state of a service. It is empty, never nil, if the service has none.
func (v *View) Pipeline(name string) *promotion.Pipeline {
	if p, ok := v.t.pipelines.get(name); ok {
		return p
	}
	return &promotion.Pipeline{Service: name}
}

// Pipelines returns the delivery state of all services that have one.
func (v *View) Pipelines() []*promotion.Pipeline { return rowsOf(v.t.pipelines) }

// Builds returns the runs that wait to become releases and those that failed to, oldest first.
func (v *View) Builds() []*promotion.Build { return rowsOf(v.t.builds) }

// DeliveryDays returns the metrics of a service in an environment from a date on.
func (v *View) DeliveryDays(k service.Key, from time.Time) (list []*promotion.Day) {
	v.t.days.ascend(dayKey(&promotion.Day{Key: k, Date: from.UTC().Format(time.DateOnly)}), func(_ string, d *promotion.Day) bool {
		if d.Key == k {
			list = append(list, d)
		}
		return d.Key == k
	})
	return list
}

// releaseInUse reports whether delivery still needs a release that no deployment uses.
func (t *tables) releaseInUse(r *service.Release) bool {
	p, ok := t.pipelines.get(r.Service)
	return t.promotions.indexes[promotionsByRelease].has(r.ID) || ok && (len(p.Built) > 0 && p.Built[len(p.Built)-1] == r.ID ||
		slices.ContainsFunc(p.Blocks, func(b promotion.Block) bool { return b.Release == r.ID }))
}

// DeploymentOf returns the op that deploys a promotion.
func DeploymentOf(p *promotion.Promotion) *StartDeployment {
	if p.Via == promotion.ViaRollback {
		return &StartDeployment{
			ID: p.ID, Key: p.Key, Kind: service.KindRollback, Restores: p.Restores, CurrentSecrets: p.CurrentSecrets, Note: p.Note, Supersede: true,
		}
	}
	return &StartDeployment{ID: p.ID, Key: p.Key, Kind: service.KindDeploy, Release: p.Release, Note: p.Note, Supersede: true}
}

// GateInputs summarizes the state that a promotion's gates depend on, other than its own row.
// A promotion starts only if this has not changed since the leader evaluated them. Log entries
// hold the result, so the way it is computed is part of the stored format.
func (v *View) GateInputs(p *promotion.Promotion) string {
	h := sha256.New()
	add := func(values ...any) { _, _ = fmt.Fprintln(h, values...) }
	add(v.Pipeline(p.Key.Service).Version)
	for _, policy := range v.Policies(p.Tenant) {
		add(policy.String())
	}
	if e := v.Environment(p.Key.Environment); e != nil {
		add(e.Tier)
	}
	if s := v.Service(p.Key); s != nil {
		add(s.Current, s.Last)
	}
	if d, err := v.PlanDeployment(DeploymentOf(p)); err == nil {
		for _, s := range d.Secrets {
			add(secretVersionKey(s.ID, s.Version))
		}
	}
	for _, a := range p.Approvals {
		rights, _ := v.Rights(a.User, a.At)
		add(a.User, rights.In(p.Tenant))
	}
	return fmt.Sprintf("%.8x", h.Sum(nil))
}
