package state

import (
	"fmt"
	"testing"

	"github.com/slipway-ci/slipway/shared/service"
)

// bucketWorld deploys services that declare the bucket uploads.
type bucketWorld struct {
	*world
	releases int
}

func inBeta(name string) service.Key { return service.Key{Environment: "beta", Service: name} }

func (w *bucketWorld) release(name string, shared ...string) string {
	w.t.Helper()
	w.releases++
	id := fmt.Sprint("release", w.releases)
	w.must(releaseOf(id, "shop", name, service.Config{Buckets: []string{"uploads"}, SharedBuckets: shared}))
	return id
}

func (w *bucketWorld) start(name string, shared ...string) *service.Deployment {
	w.t.Helper()
	id := w.release(name, shared...)
	w.must(&StartDeployment{ID: id, Key: inBeta(name), Kind: service.KindDeploy, Release: id})
	return w.s.View().DeploymentByID(inBeta(name), id)
}

// bucket deploys a service as the leader does, and returns the name of its bucket.
func (w *bucketWorld) bucket(name string, shared ...string) string {
	w.t.Helper()
	d := w.start(name, shared...)
	for _, b := range w.s.View().MissingBuckets(d) {
		w.must(&RecordBucket{Tenant: b.Tenant, Environment: b.Environment, Resource: b.Resource, Bucket: b.Name, Services: b.Services, Shared: b.Shared})
	}
	w.finish(d.Key)
	got := w.s.View().DeploymentEnv(d)["SLIPWAY_BUCKET_UPLOADS"]
	if access := w.s.View().CloudAccess(d.Key).Buckets; len(access) != 1 || access[0] != got {
		w.t.Errorf("%s has the bucket %s, and access to %v", name, got, access)
	}
	return got
}

// olderBucket deploys services as 0.8.0 did, and returns the name of their one bucket.
func (w *bucketWorld) olderBucket(names ...string) string {
	w.t.Helper()
	w.must(&RecordBucket{Tenant: "shop", Environment: "beta", Resource: "uploads"})
	for _, name := range names {
		w.finish(w.start(name).Key)
	}
	return service.BucketName(service.BucketPrefix("c1", "shop", "beta"), "uploads")
}

// stopped completes the removal of a service.
func (w *bucketWorld) stopped(name string) {
	w.t.Helper()
	w.must(&ReconcileService{Key: inBeta(name), Version: w.s.View().Service(inBeta(name)).Version, Delete: true})
}

func (w *bucketWorld) remove(name string) {
	w.t.Helper()
	w.must(&RemoveService{Key: inBeta(name)})
	w.stopped(name)
}

func (w *bucketWorld) rename(from, to string) {
	w.t.Helper()
	w.must(&HandOverService{Key: inBeta(to), From: from, Release: w.release(to)})
	w.stopped(from)
}

func TestNewBucketBelongsToOneService(t *testing.T) {
	w := &bucketWorld{world: hostingWorld(t)}
	w.must(&RaiseLevel{Level: Level})
	shop, wiki, common := w.bucket("shop"), w.bucket("wiki"), w.bucket("a", "uploads")
	if shop == wiki || shop == common || w.bucket("b", "uploads") != common {
		t.Errorf("the buckets are %s and %s, and the shared one is %s", shop, wiki, common)
	}
	for _, name := range []string{"a", "b", "wiki"} {
		w.remove(name)
	}
	if w.bucket("wiki") != wiki || w.bucket("late") == common {
		t.Error("a removed service must find its bucket again, and only the key `shared` gives the shared one")
	}
	w.rename("shop", "store")
	if w.bucket("store") != shop || w.bucket("shop") == shop {
		t.Error("a bucket must follow its service's new name, and leave the former one")
	}
}

func TestOlderBucketKeepsItsUsers(t *testing.T) {
	w := &bucketWorld{world: hostingWorld(t)}
	older := w.olderBucket("shop", "wiki", "blog")
	if w.bucket("shop") != older {
		t.Error("a deployment during the upgrade has changed the bucket")
	}
	w.must(&RaiseLevel{Level: Level})
	w.remove("wiki")
	w.rename("shop", "store")
	for _, name := range []string{"blog", "wiki", "store"} {
		if got := w.bucket(name); got != older {
			t.Errorf("%s has the bucket %s, want %s", name, got, older)
		}
	}
	if w.bucket("new") == older || w.bucket("shop") == older || w.bucket("joins", "uploads") != older {
		t.Error("another service must get that bucket only with the key `shared`")
	}
}

func TestOlderBucketWaitsForItsRemovedService(t *testing.T) {
	w := &bucketWorld{world: hostingWorld(t)}
	older := w.olderBucket("shop")
	w.remove("shop")
	w.must(&RaiseLevel{Level: Level})
	if w.bucket("shop") != older || w.bucket("wiki") == older {
		t.Error("the bucket must return to the first service that declares it, and to no other")
	}
}
