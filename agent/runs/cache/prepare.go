package cache

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/agent/runs/versionstore"
	"github.com/slipway-ci/slipway/shared/ci"
)

// preparer is one try to give a use its working copy.
type preparer struct {
	*use
	tell      func(string)
	inherited []ci.InheritedCache
	// mayBeOutdated means that only the archive can have the files of some ancestor.
	mayBeOutdated bool
	// prefill means that a download can go straight to the working copy.
	prefill bool
	how     string   // the files have reached the volume, for the log
	origins []string // of the ancestors' versions
}

// prepare gives the use a working copy, and records that.
func (u *use) prepare(ctx context.Context, tell func(string)) error {
	begun := u.m.cfg.Now()
	damaged, err := u.openVolume()
	if err != nil {
		return err
	}
	u.commitReleased(ctx, u.spec.Mode == ci.CacheSnapshot)
	blank := u.started
	p := &preparer{use: u, tell: tell}
	err = p.run(ctx)
	if u.dropIfDamaged(err) {
		damaged = true
		u.started = blank
		p = &preparer{use: u, tell: tell}
		err = p.run(ctx)
	}
	if damaged {
		tell(fmt.Sprintf("warning: the cache %q was damaged on this host, and is created again", u.spec.Key))
	}
	nothingToSay := u.req.Run == "" && p.how == "" // outside a run, versions have no origin
	if err != nil || nothingToSay {
		return err
	}
	if isWorkspace(u.spec) { // the supervisor describes it
		return nil
	}
	if u.Result.Origin == "" {
		tell(fmt.Sprintf("cache %q starts empty", u.spec.Key))
		return nil
	}
	rec, err := u.read()
	tell(fmt.Sprintf("cache %q %s: %s in %.1f s, from %s", u.spec.Key, cmp.Or(p.how, "found on this host"),
		ci.Size(rec.Versions[u.Base].Bytes), u.m.cfg.Now().Sub(begun).Seconds(), u.Result.Origin))
	return err
}

func (p *preparer) run(ctx context.Context) error {
	if isWorkspace(p.spec) {
		return p.prepareWorkspace(ctx)
	}
	p.inherited, p.mayBeOutdated = p.withOlderAncestors(p.tell)
	ancestors := ancestorsOf(p.inherited, p.Result.Name)
	if !p.spec.OwnCopy() {
		leave, err := p.m.gates.enter(ctx, p.dir+" shared")
		if err != nil {
			return err
		}
		defer leave()
		return p.share(ctx, ancestors)
	}
	p.prefill = true
	var id string
	var err error
	if len(ancestors) > 0 {
		id, err = p.mergeAll(ctx, ancestors)
	} else {
		id, err = p.commonStart(ctx)
	}
	if err != nil {
		return err
	}
	return p.checkOut(ctx, id, func(*record) {})
}

// share joins the host's copy. If that lacks files which the step must have, it starts another.
func (p *preparer) share(ctx context.Context, ancestors []ci.InheritedCache) error {
	rec, err := p.read()
	if err != nil {
		return err
	}
	p.prefill = rec.Shared.Name == ""
	ancestors = p.obtainable(ancestors, rec)
	if len(ancestors) > 0 {
		joined, err := p.join(ctx, ancestors)
		if joined || err != nil {
			return err
		}
	}
	ids, err := p.fetchAll(ctx, ancestors)
	if err != nil {
		return err
	}
	if len(ids) == 0 {
		p.mayBeOutdated = p.mayBeOutdated || len(ancestors) > 0
		return p.shareLatest(ctx, rec.Shared.Name != "" && !p.req.Scratch)
	}
	own := cmp.Or(rec.Newest, versionstore.Empty)
	id, err := p.merge(ctx, slices.Insert(ids, 0, own))
	if err != nil {
		return err
	}
	if id == own {
		joined, err := p.join(ctx, nil)
		if joined || err != nil {
			return err
		}
	}
	return p.checkOut(ctx, id, func(r *record) {
		r.Newest = id
		r.Shared.Writer = rec.Shared.Writer
		r.Shared.receive(own)
	})
}

// obtainable returns the ancestors' versions that a shared cache can get. Without remote, none comes from another host.
func (p *preparer) obtainable(ancestors []ci.InheritedCache, rec record) (kept []ci.InheritedCache) {
	for _, c := range ancestors {
		id := c.Result.Version
		fetchable := p.hasArchive() && c.Result.Generation == p.remote.generation
		switch {
		case id == versionstore.Empty:
		case fetchable || rec.has(id) || slices.Contains(rec.Shared.Has, id):
			kept = append(kept, c)
		default:
			p.Lacks = true
		}
	}
	return kept
}

// shareLatest is share for a step that gets no version from its ancestors.
func (p *preparer) shareLatest(ctx context.Context, hasCopy bool) error {
	id, err := p.latest(ctx)
	if err != nil {
		return err
	}
	if hasCopy && !p.Result.Restored {
		joined, err := p.join(ctx, nil)
		if joined || err != nil {
			return err
		}
		return p.shareLatest(ctx, false) // the copy has been retired meanwhile
	}
	return p.checkOut(ctx, id, func(*record) {})
}

// join starts the use in the shared copy, if there is one and it has the given versions.
func (p *preparer) join(ctx context.Context, ancestors []ci.InheritedCache) (joined bool, _ error) {
	leave, err := p.m.gates.enter(ctx, p.dir+" commit")
	if err != nil {
		return false, err
	}
	defer leave()
	since, err := versionstore.Now(p.path(firstCopy))
	if err != nil {
		return false, err
	}
	err = p.update(func(r *record) {
		lacks := func(c ci.InheritedCache) bool { return !slices.Contains(r.Shared.Has, c.Result.Version) }
		joined = r.Shared.Name != "" && !p.req.Scratch && !slices.ContainsFunc(ancestors, lacks)
		if !joined {
			return
		}
		for _, c := range ancestors {
			p.include(c)
		}
		p.claimed = r.Shared.Name
		p.Result.Provisional = false // the copy's other users complete their writes, or retire it
		r.Shared.receive(p.Inherited...)
		p.start(r, cmp.Or(r.Shared.Version, versionstore.Empty), since)
	})
	if err != nil || !joined {
		return false, err
	}
	return true, checkCopy(p.path(p.Copy))
}

// checkOut starts the use in a working copy that it resets to a version. If that becomes the shared copy,
// it calls shared to complete the record.
func (p *preparer) checkOut(ctx context.Context, id string, shared func(*record)) error {
	path, err := p.claim()
	if err != nil {
		return err
	}
	checkOut := func() error { return p.store().Checkout(ctx, id, path) }
	err = p.m.withAccess(ctx, path, checkOut)
	copyIsAtFault := err != nil && ctx.Err() == nil && !errors.Is(err, versionstore.ErrDamaged) && !errors.Is(err, unix.ENOSPC)
	if copyIsAtFault { // an earlier step can have left anything in it
		err = errors.Join(p.m.cfg.RemoveAll(path), checkOut())
	}
	if errors.Is(err, unix.ENOSPC) && len(p.Inherited) == 0 && !isWorkspace(p.spec) { // a dependent should try another host instead
		p.warn(p.tell, "the step starts without it, because the host's disk is full")
		p.Result.Provisional = true
		id = versionstore.Empty
		err = errors.Join(p.m.cfg.RemoveAll(path), checkOut())
	}
	err = cmp.Or(err, checkCopy(path))
	if err != nil {
		return err
	}
	since, err := versionstore.Now(path)
	if err != nil {
		return err
	}
	return p.update(func(r *record) {
		p.start(r, id, since)
		if p.spec.OwnCopy() || p.Result.Provisional || p.req.Scratch {
			return
		}
		r.Shared = sharedCopy{Name: p.Copy, Version: id}
		r.Shared.receive(p.Inherited...)
		r.Shared.receive(id)
		shared(r)
	})
}

// maxOrigins is the number of ancestors that a log names for one cache.
const maxOrigins = 4

func (p *preparer) start(r *record, base string, since int64) {
	p.Copy = p.claimed
	p.Base = base
	p.Since = since
	if len(p.origins) > maxOrigins {
		p.origins = append(p.origins[:maxOrigins], fmt.Sprintf("and %d more", len(p.origins)-maxOrigins))
	}
	p.Result.Origin = cmp.Or(strings.Join(p.origins, ", "), r.Versions[base].Origin)
	r.Uses = append(r.Uses, p.started)
}

// include notes that the step starts with an ancestor's version.
func (p *preparer) include(c ci.InheritedCache) {
	p.Inherited = append(p.Inherited, c.Result.Version)
	p.origins = append(p.origins, fmt.Sprintf("step %s on %s", c.Step, c.Host))
	p.Result.Changed = p.Result.Changed || c.Result.Changed
	p.Result.Provisional = p.Result.Provisional || c.Result.Provisional
	p.Result.Restored = c.Result.Restored
}

// merge combines stored versions. The last one wins a tie.
func (p *preparer) merge(ctx context.Context, ids []string) (string, error) {
	ids = slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return id == versionstore.Empty })
	if len(ids) <= 1 {
		return append(ids, versionstore.Empty)[0], ctx.Err()
	}
	return p.add(func() (version, error) {
		merged, err := p.store().Merge(ctx, ids, p.writers())
		return version{Version: merged, Origin: originOf(p.req.Step, p.req.Run, p.m.cfg.Host)}, err
	})
}

// latest stores and returns the version for a step whose ancestors have left none.
func (p *preparer) latest(ctx context.Context) (string, error) {
	s, err := p.survey(ctx)
	if err != nil {
		return "", err
	}
	for _, from := range choose(s) {
		id, err := p.obtain(ctx, from)
		if err == nil || ctx.Err() != nil {
			p.Result.Restored = from.restored
			return id, ctx.Err()
		}
		if from.ancestors != nil && p.spec.OwnCopy() {
			return "", err
		}
		p.tell(fmt.Sprintf("warning: cannot restore the cache %q %v", p.spec.Key, err))
	}
	return versionstore.Empty, ctx.Err()
}

// survey collects the input of choose.
func (p *preparer) survey(ctx context.Context) (situation, error) {
	rec, err := p.read()
	if err != nil {
		return situation{}, err
	}
	s := situation{spec: p.spec, scopeID: p.Result.Scope, inherited: p.inherited}
	hasCopy := !p.spec.OwnCopy() && !p.req.Scratch && rec.Shared.Name != "" && rec.Shared.Version != versionstore.Empty
	warm := rec.Newest != "" || hasCopy
	if warm {
		s.spec.Restore = nil
	}
	if len(s.spec.Restore) > 0 {
		removals := p.m.removalsOf(p.req.Tenant)
		s.others = slices.DeleteFunc(p.m.volumes(), func(v found) bool {
			hasFiles := v.Newest != "" || (v.isReleased() && v.Passed)
			return !hasFiles || v.dir == p.dir || !p.isPeer(v) || v.outdatedBy(removals)
		})
	}
	if p.hasArchive() && (p.mayBeOutdated || wantsArchive(p.spec, rec)) {
		s.archive = p.findArchive(ctx, warm)
	}
	s.record, err = p.read() // an upload may have ended meanwhile
	return s, err
}

// isPeer reports whether another volume has the same scope and seed.
func (p *preparer) isPeer(v found) bool {
	spec := p.spec
	spec.Key = v.Key
	return v.dir == p.m.dir(p.req, spec)
}

func (p *preparer) obtain(ctx context.Context, from source) (string, error) {
	switch {
	case from.stored != "":
		return from.stored, nil
	case from.ancestors != nil:
		return p.mergeAll(ctx, from.ancestors)
	case from.volume != nil:
		id, err := p.copyFrom(ctx, *from.volume, "")
		if err != nil {
			return "", fmt.Errorf("from %q: %w", from.volume.Key, err)
		}
		return id, nil
	}
	id, err := p.restoreArchive(ctx, from.archive)
	if err != nil {
		return "", fmt.Errorf("from the bucket: %w", err)
	}
	return id, nil
}
