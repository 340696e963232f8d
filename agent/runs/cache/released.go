package cache

import (
	"context"
	"fmt"
	"os"
	"slices"

	"github.com/slipway-ci/slipway/agent/runs/versionstore"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Before 0.7.0, a volume was one directory without versions, and the steps of a run shared a cache through its
// archive. This file converts such volumes, and continues the runs that such a release has left unfinished.

const releasedOrigin = "an agent older than 0.7.0"

// releasedRecord adds the fields with which those agents marked a directory as unfit.
type releasedRecord struct {
	record
	Interruptions int
	Superseded    bool
}

// upgraded treats a released directory as a shared copy that has not been committed.
func (r releasedRecord) upgraded() record {
	if r.Versions == nil {
		r.Versions = map[string]version{}
		r.Shared = sharedCopy{Name: firstCopy}
		r.Passed = r.Passed && r.Interruptions == 0 && !r.Superseded
	}
	return r.record
}

func (r *record) isReleased() bool { return r.Shared.Name != "" && r.Shared.Version == "" }

// commitReleased makes a released directory the first version, unless an adopted step is using it. With wait, it
// waits for one that does so exclusively. After a failure, only steps with mode: shared get the files.
func (h *handle) commitReleased(ctx context.Context, wait bool) {
	rec, err := h.read()
	if err != nil || !rec.isReleased() {
		return
	}
	if wait && len(rec.Uses) > 0 {
		leave, _ := h.m.gates.enter(ctx, h.dir) // the caller checks ctx
		leave()
	}
	leave, err := h.m.gates.enter(ctx, h.dir+" commit")
	if err != nil {
		return
	}
	defer leave()
	rec, err = h.read()
	if err != nil || !rec.isReleased() || !rec.Passed || len(rec.Uses) > 0 {
		return
	}
	stored, err := h.commitCopy(ctx, versionstore.Change{Copy: h.path(firstCopy), Base: versionstore.Empty, OthersSince: versionstore.Never})
	if err == nil {
		err = h.update(func(r *record) {
			r.BootID = h.m.cfg.BootID
			r.Shared.noteCommit(stored.ID, "", false)
			if stored.ID != versionstore.Empty {
				r.Versions[stored.ID] = version{Version: stored.Version, Origin: releasedOrigin}
				r.Newest = stored.ID
			}
		})
	}
	if err != nil {
		h.m.cfg.Log.Warn("cannot store the first version of a cache", "key", rec.Key, "error", err)
	}
}

// adoptReleased records the use of an attempt that an older agent has started. That agent gave some
// attempts a private volume, which is then discarded as it would have been.
func (u *use) adoptReleased() {
	private := u.m.dirWith(u.req, u.spec, "scratch "+string(u.Attempt))
	_, err := os.Stat(private)
	if err == nil {
		u.close()
		u.handle = u.m.open(private)
		u.Result.Provisional = true
		u.req.Scratch = true
	}
	_ = u.update(func(r *record) { // without a record, the use ends with a lost version
		known := slices.ContainsFunc(r.Uses, func(other started) bool { return other.Attempt == u.Attempt })
		if r.isReleased() && !known {
			r.BootID = u.m.cfg.BootID
			u.Result.Origin = releasedOrigin
			r.Uses = append(r.Uses, started{Attempt: u.Attempt, Copy: firstCopy, Base: versionstore.Empty, Since: 1, Result: u.Result})
		}
	})
}

// withOlderAncestors returns the inherited versions. If the last ancestor with this cache has named no version,
// only the archive can have its files, which inArchive reports.
func (u *use) withOlderAncestors(tell func(string)) (inherited []ci.InheritedCache, inArchive bool) {
	inherited = u.inheritance().Caches
	var last ci.InheritedCache
	for _, c := range inherited {
		older := c.Result.Name == "" && c.Result.Path == u.spec.Path
		if older || c.Result.Name == u.Result.Name {
			last = c
		}
	}
	unknown := u.req.Inheritance == nil && (len(u.req.Needs) > 0 || u.req.Finally)
	older := last.Step != "" && last.Result.Name == ""
	if !unknown && !older {
		return inherited, false
	}
	if older && (u.spec.OwnCopy() || u.spec.Remote) {
		u.warn(tell, fmt.Sprintf("step %s on %s has left no version, because its agent or a coordinator is older than 0.7.0, "+
			"so these files may be those of another run", last.Step, last.Host))
	}
	if !u.hasArchive() {
		return inherited, false
	}
	return nil, true
}
