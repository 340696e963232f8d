package cache

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
)

func stepOf(run ci.RunID, step string, needs ...string) Request {
	req := remoteRequest("deps-1", "deps-")
	req.Run = run
	req.Step = step
	req.Needs = needs
	return req
}

// warmHosts returns two hosts that have each changed the cache. The first has the archive's contents.
func warmHosts(t *testing.T) (bucket *objectstoretest.Fake, current, stale *Manager) {
	bucket = objectstoretest.Memory()
	current = newHost(t, bucket)
	stale = newHost(t, bucket)
	pass(t, stale, stepOf("1", "install"), writes(t, "old"))
	pass(t, current, stepOf("2", "install"), writes(t, "newer"))
	return bucket, current, stale
}

func TestInheritedCopyYieldsToArchive(t *testing.T) {
	t.Parallel()
	for name, readerLast := range map[string]bool{"reader ends last": true, "reader ends first": false} {
		t.Run(name, func(t *testing.T) {
			bucket := objectstoretest.Memory()
			reader := newHost(t, bucket)
			pass(t, reader, remoteRequest("deps-0"), writes(t, "old"))
			install := func(string) { pass(t, newHost(t, bucket), stepOf("1", "install"), writes(t, "newer")) }
			if readerLast {
				pass(t, reader, stepOf("1", "lint"), install)
			} else {
				pass(t, reader, stepOf("1", "lint"), expects(t, "old"))
				install("")
			}
			pass(t, newHost(t, bucket), stepOf("2", "test"), expects(t, "newer"))
			pass(t, reader, stepOf("3", "test"), expects(t, "newer"))
		})
	}
}

func TestRefreshKeepsOtherArchive(t *testing.T) {
	t.Parallel()
	bucket, _, stale := warmHosts(t)
	stale.cfg.Now = func() time.Time { return time.Now().Add(refreshAfter) }
	pass(t, stale, stepOf("3", "lint"), expects(t, "old"))
	pass(t, newHost(t, bucket), stepOf("4", "lint"), expects(t, "newer"))
	pass(t, stale, stepOf("5", "lint"), expects(t, "newer"))
}

func TestSnapshotStartsFromTheNewestArchive(t *testing.T) {
	t.Parallel()
	_, _, stale := warmHosts(t)
	running := begin(t, stale, stepOf("2", "lint"))
	req := stepOf("3", "build")
	req.Caches[0].Mode = ci.CacheSnapshot
	pass(t, stale, req, expects(t, "newer"))
	expects(t, "old")(running)
}

type hangingBucket struct{ objectstore.Bucket }

func (hangingBucket) Stat(ctx context.Context, _ string) (objectstore.Object, error) {
	<-ctx.Done()
	return objectstore.Object{}, ctx.Err()
}

func TestWarmStepDuringOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		bucket, _, stale := warmHosts(t)
		hanging := &struct{ objectstore.Bucket }{hangingBucket{bucket}}
		stale.cfg.Bucket = hanging
		began := time.Now()
		log := pass(t, stale, stepOf("2", "test", "install"), func(dir string) {
			hanging.Bucket = bucket
			writes(t, "from old")(dir)
		})
		if time.Since(began) > warmTimeout || !strings.Contains(log, "may be outdated") {
			t.Errorf("after %s: %s", time.Since(began), log)
		}
		pass(t, newHost(t, bucket), stepOf("3", "test"), expects(t, "newer"))
	})
}

func TestBestPrefixWins(t *testing.T) {
	t.Parallel()
	bucket := objectstoretest.Memory()
	host := newHost(t, bucket)
	pass(t, newHost(t, bucket), remoteRequest("topic/1"), writes(t, "topic"))
	pass(t, host, remoteRequest("main/1"), writes(t, "main"))
	pass(t, host, remoteRequest("topic/2", "topic/", "main/"), expects(t, "topic"))
}
