package cache

import (
	"os"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

var removalOfK = []ci.CacheRemoval{{Key: "k-1", Generation: 7}}

// afterRemoval is the request of an attempt that was assigned after removalOfK.
func afterRemoval(key string, restore ...string) Request {
	req := remoteRequest(key, restore...)
	req.Attempt = "later"
	req.Removals = removalOfK
	return req
}

func exists(dir string) bool {
	_, err := os.Stat(dir)
	return err == nil
}

func TestRemovedCacheInUseDoesNotComeBack(t *testing.T) {
	t.Parallel()
	bucket := objectstoretest.Memory()
	m := newHost(t, bucket)
	var old string
	log := pass(t, m, remoteRequest("k-1"), func(dir string) {
		old = dir
		put(t, dir, "bad")
		m.Commit(t.Context(), "1", caches.Passed, quiet)
		must(t, m.Remove("a", removalOfK))
		if get(dir) != "bad" {
			t.Error("the running step lost its cache")
		}
		for _, req := range []Request{afterRemoval("k-1"), afterRemoval("k-2", "k-")} {
			if got := get(acquire(t, m, req)); got != "" {
				t.Errorf("a new step with the key %s finds %q", req.Caches[0].Key, got)
			}
			m.Release(req.Attempt, false)
		}
	})
	if !strings.Contains(log, "is not saved") || exists(old) {
		t.Errorf("the directory exists: %t; the log is %q", exists(old), log)
	}
	if got, _ := restored(t, bucket, remoteRequest("k-1")); got != "" {
		t.Errorf("the bucket has %q", got)
	}
}

// The host has missed the order, and has uploaded its copy since.
func TestHostThatMissedARemovalAppliesIt(t *testing.T) {
	t.Parallel()
	bucket := objectstoretest.Memory()
	m := newHost(t, bucket)
	var old string
	pass(t, m, remoteRequest("k-1"), func(dir string) {
		old = dir
		put(t, dir, "bad")
	})
	for _, req := range []Request{afterRemoval("k-1"), afterRemoval("k-2", "k-")} {
		if got, _ := restored(t, bucket, req); got != "" {
			t.Errorf("another host finds %q for the key %s", got, req.Caches[0].Key)
		}
	}
	pass(t, m, afterRemoval("k-1"), func(dir string) {
		if get(dir) != "" || exists(old) {
			t.Errorf("the step finds %q, and the old directory exists: %t", get(dir), exists(old))
		}
		put(t, dir, "good")
	})
	if got := get(acquire(t, m, afterRemoval("k-1"))); got != "good" {
		t.Errorf("the refilled cache has %q", got)
	}
	for _, req := range []Request{afterRemoval("k-1"), afterRemoval("k-2", "k-")} {
		if got, _ := restored(t, bucket, req); got != "good" {
			t.Errorf("another host finds %q for the key %s after the refill", got, req.Caches[0].Key)
		}
	}
}

func TestRemoveAndListKeepToTheirTenantAndTrustLevel(t *testing.T) {
	t.Parallel()
	m := New(Config{Dir: t.TempDir()})
	fill := func(tenant ci.TenantID, trust ci.Trust, partition, scope string) string {
		req := request("1", tenant, ci.CacheSpec{Path: "/c", Key: "k", Scope: scope})
		req.Trust = trust
		req.Partition = partition
		dir := acquire(t, m, req)
		put(t, dir, "content")
		m.Release("1", true)
		return dir
	}
	removed := []string{fill("a", ci.TrustUntrusted, "untrusted refs/pull/1/head", "step"), fill("a", ci.TrustUntrusted, "untrusted refs/pull/2/head", "tenant")}
	kept := []string{fill("a", ci.TrustProtected, "protected", ""), fill("b", ci.TrustUntrusted, "untrusted refs/pull/1/head", "")}
	must(t, m.Remove("a", []ci.CacheRemoval{{Key: "k", Trust: "untrusted", Generation: 1}}))
	for i := range removed {
		if exists(removed[i]) || !exists(kept[i]) {
			t.Errorf("case %d: the removed cache exists: %t; the other exists: %t", i, exists(removed[i]), exists(kept[i]))
		}
	}
	copies := m.List(t.Context(), orders.CacheQuery{Tenant: "a", Match: ci.CacheRemoval{Prefix: true}}).Copies
	if len(copies) != 1 || copies[0].Trust != "protected" || copies[0].Scope != "workflow/w" {
		t.Errorf("the list is %+v", copies)
	}
}
