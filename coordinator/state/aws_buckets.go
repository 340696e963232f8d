package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// ownBucketLevel is the level from which a bucket names its services.
const ownBucketLevel = 10

func init() { addOp[RecordBucket](3) }

var bucketTable = register(tableSpec[string, *service.Bucket]{
	name: "bucket", field: func(t *tables) **table[string, *service.Bucket] { return &t.buckets },
	less: cmp.Less[string], key: func(b *service.Bucket) string { return b.Name },
	indexes: indexed(func(b *service.Bucket, emit func(string)) { emit(join(string(b.Tenant), b.Name)) }),
})

const bucketsByTenant = 0 // tenant, name

// RecordBucket records that the leader has created a resource's bucket.
type RecordBucket struct {
	Tenant      ci.TenantID
	Environment string
	Resource    string
	Location    service.AWSLocation `json:",omitzero"`
	// Bucket, Services and Shared are the Name, Services and Shared of service.Bucket. 0.8.0 knew only the shared name.
	Bucket   string   `json:",omitempty" level:"10"`
	Services []string `json:",omitempty" level:"10"`
	Shared   bool     `json:",omitempty" level:"10"`
}

// Name returns "bucket.create".
func (*RecordBucket) Name() string { return "bucket.create" }

func (o *RecordBucket) apply(x *tx) error {
	v := x.view()
	if v.Tenant(o.Tenant) == nil {
		return ci.FieldErrorf(ci.NotFound, "tenant", "there is no tenant %q", o.Tenant)
	}
	b := service.Bucket{
		Tenant: o.Tenant, Environment: o.Environment, Resource: o.Resource, Location: o.Location, Services: o.Services, Shared: o.Shared,
	}
	b.Name = cmp.Or(o.Bucket, service.BucketName(bucketPrefix(v, &b), o.Resource))
	if _, exists := x.t.buckets.get(b.Name); exists {
		return nil
	}
	b.CreatedAt = x.stamp.Wall
	x.t.buckets.put(b.Name, &b)
	for _, s := range v.ServicesOf(o.Tenant) {
		if s.Key.Environment == o.Environment && s.Target != 0 {
			x.changes.touchService(s.Key) // its rollout may be waiting
		}
	}
	after := fmt.Sprintf("%s in %s: %s", o.Resource, o.Environment, b.Name)
	if b.Location.Account != "" {
		after += " in " + b.Location.String()
	}
	x.record(ci.AuditEntry{Tenant: o.Tenant, After: after}, true)
	return nil
}

func bucketPrefix(v *View, b *service.Bucket) string {
	return b.Location.BucketPrefix(v.Cluster().ID, b.Tenant, b.Environment)
}

func bucketsOf(v *View, tenant ci.TenantID) (list []*service.Bucket) {
	v.t.buckets.indexes[bucketsByTenant].ascend(string(tenant)+sep, func(s string) bool {
		b, _ := v.t.buckets.get(split(s)[1])
		list = append(list, b)
		return true
	})
	return list
}

// BucketCount returns how many buckets a tenant has.
func (v *View) BucketCount(tenant ci.TenantID) int { return len(bucketsOf(v, tenant)) }

// MissingBuckets returns the buckets of a deployment that have not been created yet.
func (v *View) MissingBuckets(d *service.Deployment) (missing []service.Bucket) {
	for _, resource := range d.Config.Buckets {
		b := bucketOf(v, d, resource)
		if _, exists := v.t.buckets.get(b.Name); !exists {
			missing = append(missing, b)
		}
	}
	return missing
}

// CreatedBucket returns the name of the bucket that a deployment gets for a resource, or "" if it does not exist yet.
func CreatedBucket(v *View, d *service.Deployment, resource string) string {
	b, exists := v.t.buckets.get(bucketOf(v, d, resource).Name)
	if !exists {
		return ""
	}
	return b.Name
}

// bucketOf decides which bucket a deployment gets for a resource. That bucket may not exist yet.
func bucketOf(v *View, d *service.Deployment, resource string) service.Bucket {
	b := service.Bucket{Tenant: d.Tenant, Environment: d.Key.Environment, Resource: resource}
	b.Location = AWSAccountOf(v, b.Environment).Location()
	b.Name = service.BucketName(bucketPrefix(v, &b), resource)
	if slices.Contains(d.Config.SharedBuckets, resource) {
		b.Shared = true
		return b
	}
	if own := listedBucket(v, &b, d.Key.Service); own != nil {
		return *own
	}
	if common, exists := v.t.buckets.get(b.Name); exists && inheritsBucket(v, common, d.Key.Service) {
		return *common
	}
	b.Name = service.BucketName(serviceBucketPrefix(v, &b, d.Key.Service), resource)
	b.Services = []string{d.Key.Service}
	return b
}

// listedBucket returns the bucket that lists a service, and is for the same resource and place as another, or nil.
func listedBucket(v *View, like *service.Bucket, name string) *service.Bucket {
	for _, b := range bucketsOf(v, like.Tenant) {
		samePlace := b.Environment == like.Environment && b.Location == like.Location
		if samePlace && b.Resource == like.Resource && slices.Contains(b.Services, name) {
			return b
		}
	}
	return nil
}

// serviceBucketPrefix returns the first prefix of a service's name under which no other service has a bucket.
func serviceBucketPrefix(v *View, like *service.Bucket, name string) string {
	all := bucketsOf(v, like.Tenant)
	for generation := 0; ; generation++ {
		prefix := service.ServiceBucketPrefix(bucketPrefix(v, like), name, generation)
		foreign := func(b *service.Bucket) bool {
			return strings.HasPrefix(b.Name, prefix) && !slices.Contains(b.Services, name)
		}
		if !slices.ContainsFunc(all, foreign) {
			return prefix
		}
	}
}

// inheritsBucket reports whether a service gets a bucket that 0.8.0 created for all services that declare its resource.
// Its users keep it. One without a known user goes to the next service, which is most likely the one that left it.
func inheritsBucket(v *View, b *service.Bucket, name string) bool {
	if b.Shared {
		return false
	}
	unused := len(b.Services) == 0
	for _, s := range v.ServicesOf(b.Tenant) {
		switch {
		case s.Key.Environment != b.Environment:
		case s.Key.Service == name && hasRunWith(v, s, b.Resource):
			return true
		case s.Key.Service != name && unused:
			unused = !mayUse(v, s, b)
		}
	}
	return unused
}

// hasRunWith reports whether a service has run with a resource's bucket, and without `shared: true`.
// A rollout waits for its buckets before it leaves its first phase.
func hasRunWith(v *View, s *service.Service, resource string) bool {
	ran := []service.Phase{service.PhaseMigrating, service.PhaseCanary, service.PhaseRolling, service.PhaseSucceeded}
	return slices.ContainsFunc(v.Deployments(s.Key), func(d *service.Deployment) bool {
		declared := slices.Contains(d.Config.Buckets, resource) && !slices.Contains(d.Config.SharedBuckets, resource)
		return declared && slices.Contains(ran, d.Phase)
	})
}

// mayUse reports whether a service has used a bucket of 0.8.0, or is about to.
func mayUse(v *View, s *service.Service, b *service.Bucket) bool {
	hasOwn := listedBucket(v, b, s.Key.Service) != nil
	uses := func(d *service.Deployment) bool {
		return slices.Contains(d.Config.SharedBuckets, b.Resource) || (!hasOwn && slices.Contains(d.Config.Buckets, b.Resource))
	}
	return slices.ContainsFunc(liveDeployments(v, s), uses) || (!hasOwn && hasRunWith(v, s, b.Resource))
}

// rememberBuckets lists a service in the buckets of 0.8.0 that it has used, because the deployments that show this are about to be deleted.
func (x *tx) rememberBuckets(s *service.Service) {
	if x.view().Level() < ownBucketLevel {
		return
	}
	for _, b := range bucketsOf(x.view(), s.Tenant) {
		_, ofOneService := service.CutServiceBucketPrefix(b.Name)
		if ofOneService || b.Shared || b.Environment != s.Key.Environment {
			continue
		}
		if listedBucket(x.view(), b, s.Key.Service) == nil && hasRunWith(x.view(), s, b.Resource) {
			x.listInBucket(b, "", s.Key.Service)
		}
	}
}

// moveBuckets gives the buckets of a removed service to its new name. Their names stay.
func (x *tx) moveBuckets(from, to service.Key) {
	for _, b := range bucketsOf(x.view(), x.view().ServiceOwner(from.Service)) {
		if b.Environment != from.Environment || !slices.Contains(b.Services, from.Service) {
			continue
		}
		if left := listedBucket(x.view(), b, to.Service); left != nil && left.Name != b.Name { // by an earlier service of that name
			x.listInBucket(left, to.Service, "")
		}
		x.listInBucket(b, from.Service, to.Service)
	}
}

// listInBucket replaces one of a bucket's services by another. Either name may be empty.
func (x *tx) listInBucket(old *service.Bucket, remove, add string) {
	b := *old
	b.Services = slices.DeleteFunc(append(slices.Clone(b.Services), add), func(name string) bool { return name == remove || name == "" })
	slices.Sort(b.Services)
	b.Services = slices.Compact(b.Services)
	x.t.buckets.put(b.Name, &b)
}

// PreferredLevel returns ownBucketLevel, from which a bucket that 0.8.0 shared between services follows the new name.
func (*HandOverService) PreferredLevel() int { return ownBucketLevel }
