package cache

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/objectstore/objectstoretest"
)

const (
	startsEmpty   = "starts empty instead, because the step build could not upload"
	mayBeOutdated = "may be outdated, because the step build could not upload"
)

// relay passes reports to later steps, as the coordinator does for run 3.
type relay struct {
	mode    string
	maxSize int64
	unsaved map[string][]string
}

func newRelay(mode string) *relay { return &relay{mode: mode, unsaved: map[string][]string{}} }

func (r *relay) request(step string, ancestors ...string) Request {
	req := stepOf("3", step, ancestors...)
	req.CacheAncestors = ancestors
	req.Caches[0].Mode = r.mode
	req.Caches[0].MaxSize = r.maxSize
	for _, id := range ancestors {
		req.UnsavedCaches = append(req.UnsavedCaches, r.unsaved[id]...)
	}
	return req
}

// pass runs a step that passes, and returns its log.
func (r *relay) pass(t *testing.T, m *Manager, script func(dir string), step string, ancestors ...string) string {
	t.Helper()
	req := r.request(step, ancestors...)
	var log strings.Builder
	say := func(line string) { log.WriteString(line + "\n") }
	mounts, err := m.Acquire(t.Context(), req, say)
	must(t, err)
	script(mounts[0].Source)
	m.Save(t.Context(), req.Attempt, say)
	r.unsaved[step] = m.Unsaved(req.Attempt)
	m.Release(req.Attempt, true)
	return log.String()
}

// buildInOutage runs the step "build", which writes "built" while the bucket is down.
func (r *relay) buildInOutage(t *testing.T, m *Manager, bucket *objectstoretest.Fake, ancestors ...string) {
	r.pass(t, m, func(dir string) {
		writes(t, "built")(dir)
		bucket.Down(true)
	}, "build", ancestors...)
	bucket.Down(false)
}

func wantLog(t *testing.T, log, want string) {
	t.Helper()
	unexpected := want == "" && strings.Contains(log, "could not upload")
	if unexpected || !strings.Contains(log, want) {
		t.Errorf("want %q in the log:\n%s", want, log)
	}
}

func TestUnsavedBuildResults(t *testing.T) {
	t.Parallel()
	bucket, builder, warm := warmHosts(t)
	run := newRelay("exclusive")
	run.buildInOutage(t, builder, bucket)
	for _, c := range []struct {
		name       string
		host       *Manager
		follows    string
		want, says string
	}{
		{"a new host", newHost(t, bucket), "build", "", startsEmpty},
		{"a warm host", warm, "build", "", startsEmpty},
		{"a parallel step there", warm, "setup", "old", ""},
		{"a parallel step reads the archive", newHost(t, bucket), "setup", "newer", ""},
		{"after that step", newHost(t, bucket), "build", "", startsEmpty},
		{"the builder's host uploads", builder, "build", "built", "saved to the bucket"},
		{"a new host after that upload", newHost(t, bucket), "build", "built", ""},
		{"a warm host after that upload", warm, "build", "built", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			wantLog(t, run.pass(t, c.host, expects(t, c.want), c.name, c.follows), c.says)
			if len(c.host.volumes()) > 1 {
				t.Errorf("a private volume is left: %+v", c.host.volumes())
			}
		})
	}
}

func TestOversizedCacheDoesNotReturnToItsArchive(t *testing.T) {
	t.Parallel()
	_, builder, _ := warmHosts(t)
	run := newRelay("exclusive")
	run.maxSize = 1 << 16
	run.pass(t, builder, writes(t, strings.Repeat("x", 1<<17)), "build")
	wantLog(t, run.pass(t, builder, expects(t, ""), "test", "build"), startsEmpty)
}

func TestUnchangedCacheIsNotReportedInOutage(t *testing.T) {
	t.Parallel()
	bucket, builder, _ := warmHosts(t)
	run := newRelay("exclusive")
	run.pass(t, builder, func(string) { bucket.Down(true) }, "build")
	bucket.Down(false)
	wantLog(t, run.pass(t, newHost(t, bucket), expects(t, "newer"), "test", "build"), "")
}

func TestUnsavedChangesKeepFilesOfEarlierStep(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ installs, want string }{
		"it uploaded":       {"installed", "installed"},
		"it only read them": {"", "newer"},
	} {
		t.Run(name, func(t *testing.T) {
			bucket, builder, _ := warmHosts(t)
			run := newRelay("exclusive")
			run.pass(t, builder, func(dir string) {
				if c.installs != "" {
					writes(t, c.installs)(dir)
				}
			}, "install")
			run.buildInOutage(t, builder, bucket, "install")
			wantLog(t, run.pass(t, newHost(t, bucket), expects(t, c.want), "test", "install", "build"), mayBeOutdated)
		})
	}
}

func TestPostponedUploadOfSharedCache(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		passes               bool
		want, wantWarm, says string
	}{
		"the other run's step passes": {passes: true, want: "built", wantWarm: "built"},
		"the other run's step fails":  {want: "newer", wantWarm: "old", says: mayBeOutdated},
	} {
		t.Run(name, func(t *testing.T) {
			bucket, builder, warm := warmHosts(t)
			run := newRelay("shared")
			begin(t, builder, stepOf("4", "lint"))
			wantLog(t, run.pass(t, builder, writes(t, "built"), "build"), "not saved yet")
			wantLog(t, run.pass(t, warm, expects(t, "old"), "early", "build"), mayBeOutdated)
			wantLog(t, run.pass(t, builder, expects(t, "built"), "beside", "build"), "")

			if c.passes {
				builder.Save(t.Context(), "running", quiet)
			} else {
				builder.MarkInterrupted("running")
			}
			builder.Release("running", c.passes)
			wantLog(t, run.pass(t, warm, expects(t, c.wantWarm), "test", "build"), c.says)
			for _, host := range []*Manager{newHost(t, bucket), builder} {
				wantLog(t, run.pass(t, host, expects(t, c.want), "test", "build"), c.says)
			}
		})
	}
}

func TestLaterUploadKeepsKnownChanges(t *testing.T) {
	t.Parallel()
	bucket, builder, warm := warmHosts(t)
	run := newRelay("shared")
	run.buildInOutage(t, builder, bucket)
	run.pass(t, builder, expects(t, "built"), "test", "build")
	run.pass(t, warm, writes(t, "signed"), "sign", "build", "test")
	wantLog(t, run.pass(t, newHost(t, bucket), expects(t, "signed"), "publish", "build", "test", "sign"), "")
}

func TestEmptiedStartIsNeverUploaded(t *testing.T) {
	t.Parallel()
	bucket, builder, warm := warmHosts(t)
	run := newRelay("exclusive")
	run.buildInOutage(t, builder, bucket)
	req := run.request("lint", "build")
	writes(t, "fragment")(use(t, warm, req))

	restarted := New(warm.cfg)
	restarted.Adopt(req)
	restarted.Save(t.Context(), req.Attempt, quiet)
	restarted.Release(req.Attempt, true)
	pass(t, newHost(t, bucket), stepOf("4", "install"), expects(t, "newer"))
	pass(t, restarted, stepOf("5", "install"), expects(t, "old"))
}

func TestLongestHandoffIsReadable(t *testing.T) {
	t.Parallel()
	r := newHost(t, objectstoretest.Memory()).remoteOf(stepOf("3", strings.Repeat("s", 256), "build"), remoteRequest("deps").Caches[0])
	rec := record{ETag: strings.Repeat("e", 128)}
	for i := range 2 * maxChanges {
		rec.addChange(change{Run: "3", Step: strings.Repeat("s", i)})
	}
	must(t, r.writeHandoff(t.Context(), rec, rec.ETag, true))
	h, err := r.readHandoff(t.Context(), r.object())
	if err != nil || len(h.Changes) != maxChanges {
		t.Errorf("got %d changes: %v", len(h.Changes), err)
	}
}
