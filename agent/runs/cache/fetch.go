package cache

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/transfer"
	"github.com/slipway-ci/slipway/agent/runs/versionstore"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

// maxDownloads limits the tries for an archive that other hosts keep replacing.
const maxDownloads = 3

// fetchAll stores the versions of ancestors in the volume, and returns the IDs of those that it could get.
// Unless the cache is shared, the first that it cannot get is an error.
func (p *preparer) fetchAll(ctx context.Context, ancestors []ci.InheritedCache) (ids []string, _ error) {
	for _, c := range ancestors {
		err := p.fetch(ctx, c)
		switch {
		case err == nil:
			p.include(c)
			ids = append(ids, c.Result.Version)
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case p.spec.OwnCopy():
			return nil, p.missing(c, err)
		default:
			p.Lacks = true
			p.warn(p.tell, fmt.Sprintf("the step starts without the files that step %s left on %s: %s; to get them, run `slipway runs retry %s --from %[1]s`",
				c.Step, c.Host, ci.Cut(err.Error(), maxCause), p.remote.Run))
		}
	}
	return ids, nil
}

// mergeAll returns the combination of the ancestors' versions.
func (p *preparer) mergeAll(ctx context.Context, ancestors []ci.InheritedCache) (string, error) {
	ids, err := p.fetchAll(ctx, ancestors)
	if err != nil {
		return "", err
	}
	return p.merge(ctx, ids)
}

func (p *preparer) fetch(ctx context.Context, c ci.InheritedCache) error {
	id := c.Result.Version
	holder := p.remote
	if c.Result.Name != p.Result.Name {
		holder.key = c.Result.Key
		holder.generation = generationOf(p.req, holder.scope, holder.key)
	}
	switch {
	case c.Result.Lost != "":
		return transfer.Lost(c.Result.Lost)
	case c.Result.Generation < holder.generation && id != versionstore.Empty:
		return transfer.Lost("the cache has been removed since")
	}
	err := p.storeOnce(ctx, c, func() error { return p.copyFromPeer(ctx, id) })
	if err == nil || ctx.Err() != nil {
		return err
	}
	if !p.spec.OwnCopy() { // it does not wait for an outage to end
		return p.transfer(ctx, holder, c, 0)
	}
	return p.transfer(ctx, holder, c, transfer.MaxOutage)
}

// storeOnce calls get unless the volume has an ancestor's version, so that parallel steps get it once.
func (p *preparer) storeOnce(ctx context.Context, c ci.InheritedCache, get func() error) error {
	id := c.Result.Version
	leave, err := p.m.gates.enter(ctx, p.dir+" fetch "+id)
	if err != nil {
		return err
	}
	defer leave()
	rec, err := p.read(id)
	if err != nil || rec.has(id) {
		return err
	}
	err = get()
	if err != nil {
		return err
	}
	return p.update(func(r *record) { // for the step's siblings and retries
		r.Holds = append(r.Holds, hold{Producer: caches.Producer{Run: p.remote.Run, Step: c.Step}, Result: c.Result, At: p.m.cfg.Now()})
	})
}

func (p *preparer) copyFromPeer(ctx context.Context, id string) error {
	volumes := p.m.volumes()
	i := slices.IndexFunc(volumes, func(v found) bool { return v.has(id) && p.isPeer(v) })
	if i < 0 {
		return errors.New("no other key of this host has the version")
	}
	_, err := p.copyFrom(ctx, volumes[i], id)
	return err
}

// transfer gets a version from another host.
func (p *preparer) transfer(ctx context.Context, holder remote, c ci.InheritedCache, maxOutage time.Duration) error {
	if holder.bucket == nil {
		return transfer.Lost("this host has no bucket")
	}
	rec, err := p.read()
	if err != nil {
		return err
	}
	id := c.Result.Version
	fetch := transfer.Fetch{
		Ask: p.m.cfg.Ask, MaxOutage: maxOutage,
		Wanted: caches.Wanted{Attempt: p.Attempt, Name: c.Result.Name, Version: id, Have: rec.bases(p.remote.Run)},
		Find: func(ctx context.Context) (caches.Location, error) {
			existing, err := holder.stat(ctx, holder.transfer(id, ""), lookupTimeout)
			return caches.Location{Object: existing.Key}, err
		},
		Download: func(ctx context.Context, at caches.Location) error {
			return p.storeOnce(ctx, c, func() error { return p.downloadVersion(ctx, at, id) })
		},
		Waiting: func() {
			p.tell(fmt.Sprintf("waiting for %s to upload the cache %q of step %s", c.Host, p.spec.Key, c.Step))
		},
	}
	failure := fetch.Run(ctx)
	if failure == nil {
		return nil
	}
	// A parallel step may have got the version meanwhile, and the key's archive may have it.
	err = p.storeOnce(ctx, c, func() error {
		if !p.hasArchive() {
			return failure
		}
		return p.downloadVersion(ctx, caches.Location{Object: holder.archive()}, id)
	})
	if err != nil {
		return failure
	}
	return nil
}

func (p *preparer) downloadVersion(ctx context.Context, at caches.Location, id string) error {
	object, err := p.remote.stat(ctx, at.Object, lookupTimeout)
	if err != nil {
		return err
	}
	if object.Key == "" {
		return errors.New("its upload has been deleted")
	}
	got, err := p.download(ctx, object, at.Base)
	if err != nil && p.replacementOf(ctx, object).Key == "" {
		return err
	}
	if err != nil || got != id {
		return transfer.ErrReplaced
	}
	return nil
}

// replacementOf explains a failed download, because ranges of two uploads do not match the signature. The result's Key
// is empty unless the object has been replaced.
func (p *preparer) replacementOf(ctx context.Context, object objectstore.Object) objectstore.Object {
	latest, _ := p.remote.stat(ctx, object.Key, lookupTimeout) // the download's error says more
	if latest.ETag == object.ETag {
		return objectstore.Object{}
	}
	return latest
}

// download stores the version in an archive or a transfer. That in the key's own archive becomes the newest.
// base is that of a delta, or "".
func (p *preparer) download(ctx context.Context, object objectstore.Object, base string) (string, error) {
	leave, err := p.m.gates.enter(ctx, p.dir+" download "+object.Key) // steps that begin together download once
	if err != nil {
		return "", err
	}
	defer leave()
	before, err := p.read()
	if err != nil {
		return "", err
	}
	own := object.Key == p.remote.archive()
	if own && before.ETag == object.ETag && before.Newest != "" && before.Newest == before.Archived {
		return before.Newest, nil
	}
	id, err := p.importObject(ctx, object, cmp.Or(base, before.firstOf(before.bases(p.remote.Run))))
	if err != nil {
		return "", err
	}
	switch {
	case caches.RunOfTransfer(object.Key) != "":
		p.how = "fetched from another host"
		return id, nil
	case !own:
		p.how = "restored from a restore prefix in the bucket"
		return id, nil
	}
	p.how = "restored from the bucket"
	return id, p.update(func(r *record) {
		isNewer := r.Newest == "" || (r.ETag != object.ETag && r.Newest == before.Newest)
		if isNewer && id != r.Newest {
			r.reset()
			r.Newest = id
			r.Passed = true
		}
		r.ETag = object.ETag
		r.Archived = id
		r.Unrestored = false
	})
}

func (p *preparer) importObject(ctx context.Context, object objectstore.Object, like string) (string, error) {
	archive := versionstore.Archive{MAC: p.remote.signer(object.Key), Limit: maxRemote, Like: like, ExactTimes: isWorkspace(p.spec)}
	rec, err := p.read(archive.Like)
	if !rec.has(archive.Like) {
		archive.Like = versionstore.Empty
	}
	if err == nil && p.prefill {
		archive.Prefill, err = p.claim()
		p.prefill = false
	}
	if err != nil {
		return "", err
	}
	return p.add(func() (version, error) { return p.remote.download(ctx, object, p.store(), archive) })
}

// findArchive returns the key's archive or, for a cold host, the best match of a restore prefix.
// A failure is only a warning.
func (p *preparer) findArchive(ctx context.Context, warm bool) (best match) {
	now := p.m.cfg.Now()
	var err error
	if warm {
		best.prefix = ownKey
		best.Object, err = p.remote.stat(ctx, p.remote.archive(), warmTimeout)
	} else {
		best, err = p.remote.find(ctx, p.spec, p.req.Removals, now)
	}
	switch {
	case ctx.Err() != nil:
	case err != nil && warm:
		p.tell(fmt.Sprintf("warning: using this host's copy of the cache %q, which may be outdated: %v", p.spec.Key, err))
		if p.mayBeOutdated {
			p.noteUnrestored()
		}
	case err != nil:
		p.tell(fmt.Sprintf("warning: cannot restore the cache %q from the bucket: %v", p.spec.Key, err))
		p.noteUnrestored()
	case best.Key == "" && !warm:
		p.tell(fmt.Sprintf("cache %q is not in the bucket", p.spec.Key))
	case !expired(best.Object, p.spec, now):
		return best
	}
	return match{}
}

func (p *preparer) noteUnrestored() {
	_ = p.update(func(r *record) { r.Unrestored = true }) // the start of the use reports an error that persists
}

// restoreArchive downloads an archive, or the one that replaces it meanwhile.
func (p *preparer) restoreArchive(ctx context.Context, object objectstore.Object) (string, error) {
	for try := 1; ; try++ {
		id, err := p.download(ctx, object, "")
		if isUnavailable(err) { // unlike a damaged archive, it should not be replaced
			p.noteUnrestored()
		}
		if err == nil || try == maxDownloads {
			return id, err
		}
		object = p.replacementOf(ctx, object)
		if object.Key == "" {
			return "", err
		}
	}
}

// copyFrom stores a version of another key, by default its newest.
func (p *preparer) copyFrom(ctx context.Context, from found, id string) (string, error) {
	other := p.m.open(from.dir)
	defer other.close()
	other.commitReleased(ctx, false)
	rec, err := other.read(id)
	if err != nil {
		return "", err
	}
	original, ok := rec.Versions[cmp.Or(id, rec.Newest)]
	if !ok {
		return "", errors.New("it has been deleted")
	}
	own, err := p.read()
	if err != nil {
		return "", err
	}
	id, err = p.add(func() (version, error) {
		_, err := p.store().CopyFrom(ctx, other.store(), original.ID, cmp.Or(own.Newest, versionstore.Empty))
		return original, err
	})
	other.dropIfDamaged(err)
	if err == nil {
		p.how = fmt.Sprintf("restored from %q", from.Key)
	}
	return id, err
}
