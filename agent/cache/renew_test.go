package cache

import (
	"context"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/objectstore"
	"github.com/slipway-ci/slipway/shared/objectstore/objectstoretest"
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

func TestHandoff(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		run       ci.RunID
		key, want string
	}{
		"the run uploaded":               {"2", "deps-1", "newer"},
		"the run had nothing to change":  {"3", "deps-1", "newer"},
		"through a prefix":               {"2", "deps-2", "newer"},
		"another run downloads nothing":  {"4", "deps-1", "old"},
		"another run copies on the host": {"4", "deps-2", "old"},
	} {
		t.Run(name, func(t *testing.T) {
			_, current, stale := warmHosts(t)
			pass(t, current, stepOf("3", "install"), expects(t, "newer"))
			req := stepOf(c.run, "test", "install")
			req.Caches[0].Key = c.key
			pass(t, stale, req, expects(t, c.want))
		})
	}
}

func TestUnrelatedUploadKeepsCopyOfDependency(t *testing.T) {
	t.Parallel()
	for name, run := range map[string]ci.RunID{"parallel step": "3", "other run": "4"} {
		t.Run(name, func(t *testing.T) {
			_, one, two := warmHosts(t)
			pass(t, one, stepOf("3", "install"), writes(t, "needed"))
			pass(t, two, stepOf(run, "docs"), writes(t, "unrelated"))
			pass(t, one, stepOf("3", "test", "install"), expects(t, "needed"))
		})
	}
}

func TestHandoffBesideRunningStep(t *testing.T) {
	t.Parallel()
	_, current, stale := warmHosts(t)
	running := begin(t, stale, stepOf("2", "lint"))
	req := stepOf("2", "build", "install")
	req.Caches[0].Mode = "exclusive"
	dir := use(t, stale, req)
	expects(t, "newer")(dir)
	writes(t, "compiled")(dir)
	expects(t, "old")(running)

	restarted := New(stale.cfg)
	restarted.Adopt(req)
	restarted.Save(t.Context(), req.Attempt, quiet)
	restarted.Release(req.Attempt, true)
	if len(restarted.volumes()) != 1 {
		t.Errorf("want only the shared volume: %+v", restarted.volumes())
	}
	pass(t, current, stepOf("2", "test", "build"), expects(t, "compiled"))
}

type hangingBucket struct{ objectstore.Bucket }

func (hangingBucket) Get(ctx context.Context, _ string, _, _ int64) (io.ReadCloser, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestWarmStepDuringOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		bucket, _, stale := warmHosts(t)
		stale.cfg.Bucket = hangingBucket{bucket}
		began := time.Now()
		log := pass(t, stale, stepOf("2", "test", "install"), writes(t, "from old"))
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
