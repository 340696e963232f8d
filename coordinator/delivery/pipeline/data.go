package pipeline

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
)

// Data belongs to names: those of a service, its volumes and its resources. A release that changes or drops
// a name starts without that data, so it waits until a user has confirmed this.

// loss is the data that a release would not find.
type loss struct {
	// former is the service's name before a rename, or empty.
	former string
	// stores are the volumes and resources that the service has been using, such as "volume uploads".
	stores []string
}

// lostData decides whether deploying a release, which may be nil, would lose sight of data.
func (d decider) lostData(r *service.Release) loss {
	v, k := d.v, d.key
	if r == nil {
		return loss{}
	}
	lost := loss{former: formerName(v, k, r)}
	if lost.former == "" {
		lost.former = d.movedFrom(r)
	}
	k.Service = cmp.Or(lost.former, k.Service)
	wanted := storesOf(v, &service.Deployment{Key: k, Tenant: r.Tenant, Config: r.File.For(k.Environment).Config})
	for _, s := range storesInUse(v, k, wanted) {
		if !slices.Contains(wanted, s) && s.exists(v, k) && !slices.Contains(lost.stores, s.String()) {
			lost.stores = append(lost.stores, s.String())
		}
	}
	return lost
}

// store is a place for data, under its name in the service file.
type store struct {
	kind, name string
	// bucket is the name in S3, which also depends on `shared`. It is empty until the bucket exists.
	bucket string
}

const (
	volumeStore   = "volume"
	databaseStore = "database"
	bucketStore   = "bucket"
	stackStore    = "resource"
)

func (s store) String() string { return s.kind + " " + s.name }

// volume returns the volume of a volume or database store, or nil.
func (s store) volume(v *state.View, k service.Key) *service.Volume {
	if s.kind == databaseStore {
		return v.Volume(k.Companion(s.name), service.DatabaseVolume)
	}
	return v.Volume(k, s.name)
}

// exists reports whether a store may hold data. Slipway does not look into the resources of AWS.
func (s store) exists(v *state.View, k service.Key) bool {
	switch s.kind {
	case bucketStore:
		return s.bucket != ""
	case stackStore:
		return true
	}
	volume := s.volume(v, k)
	return volume != nil && volume.Created && volume.Current()
}

func storesOf(v *state.View, d *service.Deployment) (list []store) {
	c := &d.Config
	for _, mount := range c.Volumes {
		list = append(list, store{kind: volumeStore, name: mount.Name})
	}
	for _, database := range c.Databases {
		list = append(list, store{kind: databaseStore, name: database.Name})
	}
	for _, bucket := range c.Buckets {
		list = append(list, store{kind: bucketStore, name: bucket, bucket: state.CreatedBucket(v, d, bucket)})
	}
	for _, stack := range c.Stacks {
		list = append(list, store{kind: stackStore, name: stack.Name})
	}
	return list
}

// storesInUse returns the stores whose data users expect a service to have. Those are the stores of its last
// successful deployment, and of what has followed: a rollback does not say that a newer volume is unwanted.
func storesInUse(v *state.View, k service.Key, wanted []store) (list []store) {
	deployed := false
	for _, d := range v.Deployments(k) {
		if d.Phase != service.PhaseSucceeded {
			continue
		}
		deployed = true
		list = append(list, storesOf(v, d)...)
		if d.Kind == service.KindDeploy {
			break
		}
	}
	// Without a deployment to compare with, a new volume beside one that a removed service has left may be a rename.
	startsEmpty := slices.ContainsFunc(wanted, func(s store) bool { return !s.exists(v, k) })
	if !deployed && startsEmpty {
		return storesLeft(v, k)
	}
	return list
}

// storesLeft returns the volumes and databases that are older than the service at a key.
func storesLeft(v *state.View, k service.Key) (list []store) {
	for _, volume := range v.VolumesOf(k) {
		list = append(list, store{kind: volumeStore, name: volume.Name})
	}
	for _, database := range state.DataOf(v).DatabasesOf(k) {
		list = append(list, store{kind: databaseStore, name: database.Key.Resource()})
	}
	current := v.Service(k)
	return slices.DeleteFunc(list, func(s store) bool {
		volume := s.volume(v, k)
		return volume == nil || (current != nil && !volume.CreatedAt.Before(current.CreatedAt))
	})
}

// names returns what a user confirms with promotion.Request.Leaves. A second service leaves all data of the former name.
func (l loss) names() []string {
	if l.former != "" {
		return []string{"service " + l.former}
	}
	return l.stores
}

func (l loss) confirmedBy(p *promotion.Promotion) bool {
	return !slices.ContainsFunc(l.names(), func(name string) bool { return !slices.Contains(p.Leaves, name) })
}

func (l loss) awaitsHandover(p *promotion.Promotion) bool { return l.former != "" && !l.confirmedBy(p) }

// gates returns the conditions for a promotion that has this loss.
func (l loss) gates(v *state.View, p *promotion.Promotion) (list []policy.Condition) {
	k, release := p.Key, v.Release(p.Release).Name()
	c := policy.Condition{Gate: policy.GateData, Source: policy.SourceBuiltIn}
	without := func(names []string) string {
		return fmt.Sprintf("start in %s without the data of %s", k.Environment, strings.Join(names, " and "))
	}
	switch {
	case len(l.names()) == 0:
		return nil
	case l.confirmedBy(p):
		c.Met = true
		c.Why = "the requester has confirmed that " + release + " may " + without(l.names())
		return []policy.Condition{c}
	case l.former != "":
		list = append(list, renameGate(v, p, l.former))
		c.Remedy = "keep those names in the commit that renames the service"
	default:
		c.Remedy = "to keep using that data, restore its name in the service file; to leave it behind, a member can run `" +
			confirmCommand(k, release) + "`"
	}
	if len(l.stores) == 0 {
		return list
	}
	c.Why = release + " would " + without(l.stores)
	return append(list, c)
}

// confirmCommand returns the command with which a user accepts the loss that a waiting promotion has named.
func confirmCommand(k service.Key, release string) string {
	return fmt.Sprintf("slipway deploy %s --service %s --release %s", k.Environment, k.Service, release)
}

// confirmedLoss returns the data that a request leaves behind on purpose. Scripts and routine promotions also name
// releases, so only `slipway deploy --release` confirms a loss, and only after a waiting promotion has shown it.
func (d decider) confirmedLoss(req Request, r *service.Release) []string {
	shown := slices.ContainsFunc(d.v.Promotions(req.Key), func(p *promotion.Promotion) bool {
		hasLoss := len(p.Leaves) > 0 || closes(p.Decision.Verdict, policy.GateData) || closes(p.Decision.Verdict, policy.GateRename)
		return p.Release == r.ID && p.State.Pending() && hasLoss
	})
	if !shown || req.Via != promotion.ViaDeploy || req.NewRelease != nil {
		return nil
	}
	return d.lostData(r).names()
}
