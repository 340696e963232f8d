package registry

import (
	"path"
	"strings"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// gracePeriod is the minimum age of what garbage collection deletes, apart from the images of finished runs.
	gracePeriod = time.Hour
	// runGracePeriod is how long after its end a run keeps its images, for the release that follows it.
	runGracePeriod = 10 * time.Minute
	// pushPeriod is how long a blob waits for its manifest while space is not short.
	pushPeriod = 24 * time.Hour
)

// policy is everything besides the inventory that decides what is garbage.
type policy struct {
	now       time.Time
	retention time.Duration
	// early ends retention after the grace periods.
	early    bool
	releases releases
	// runners has the images of GitHub Actions runners.
	runners map[image]bool
	// run reports whether the state has a run, and whether that still needs its images.
	run func(ci.RunID) (known, active bool)
	// transient means that tags keep nothing, and are deleted with their images.
	transient bool
	// restored keeps the images that were pushed before it.
	restored time.Time
	// only, if not nil, keeps every digest that it does not contain.
	only map[digest.Digest]bool
}

// holds reports whether a mark is in force, if it normally lasts for the given time.
func (p policy) holds(m mark, lifetime time.Duration) bool {
	known, active := false, false
	if run, ok := strings.CutPrefix(m.holder, runHolder); ok {
		known, active = p.run(ci.RunID(run))
	}
	switch {
	case active:
		return true
	case p.early && known:
		return false
	case p.early:
		lifetime = 0
	}
	return p.now.Sub(m.at) < max(lifetime, gracePeriod)
}

// holdsNormally is holds for a collection that is not early.
func (p policy) holdsNormally(m mark, lifetime time.Duration) bool {
	p.early = false
	return p.holds(m, lifetime)
}

// garbage is what a collection deletes.
type garbage struct {
	digests []digest.Digest // for the sweep
	// The keys are deleted in this order, so that an interruption leaves no reference to missing content.
	tags, indexes, manifests, blobs, rest []string
	bytes                                 int64
}

// planner collects the garbage of an inventory.
type planner struct {
	inv    *inventory
	policy policy
	// marked has the digests that a pin or a use holds.
	marked map[digest.Digest]bool
	// live has the manifests that are kept.
	live    map[image]bool
	garbage garbage
}

// plan returns the garbage of an inventory. It is a pure function.
func plan(inv *inventory, p policy) garbage {
	pl := planner{inv: inv, policy: p, marked: map[digest.Digest]bool{}}
	pl.expireMarks(inv.pins, p.retention)
	pl.expireMarks(inv.uses, pushPeriod)
	pl.live = liveImages(inv, p, pl.keeps)

	pl.addManifests()
	pl.addTags()
	pl.addReferrers()
	pl.addBlobs()
	pl.addAbandonedUploads()
	pl.garbage.rest = append(pl.garbage.rest, inv.stale...)
	return pl.garbage
}

// expireMarks notes the digests that marks hold, and adds the expired marks. An early collection
// ignores some marks that have not expired, but does not delete them.
func (pl *planner) expireMarks(marks []mark, lifetime time.Duration) {
	for _, m := range marks {
		switch {
		case pl.policy.holds(m, lifetime):
			pl.marked[m.digest] = true
		case !pl.policy.holdsNormally(m, lifetime):
			pl.garbage.rest = append(pl.garbage.rest, m.key)
		}
	}
}

// keeps reports whether a digest is kept even if nothing refers to it.
func (pl *planner) keeps(d digest.Digest) bool {
	outOfScope := pl.policy.only != nil && !pl.policy.only[d]
	return pl.marked[d] || pl.inv.claimed[d] || outOfScope
}

// addManifests adds the manifests and indexes that are not live.
func (pl *planner) addManifests() {
	g := &pl.garbage
	for i, e := range pl.inv.manifests {
		if pl.live[i] {
			continue
		}
		key := manifestKey(i.repo, i.digest)
		if isIndex(e.origin.MediaType) {
			g.indexes = append(g.indexes, key)
		} else {
			g.manifests = append(g.manifests, key)
		}
		g.digests = append(g.digests, i.digest)
		g.bytes += e.size
	}
}

// addTags adds the transient tags of images that are not kept.
func (pl *planner) addTags() {
	if !pl.policy.transient {
		return
	}
	g := &pl.garbage
	for _, t := range pl.inv.tags {
		if pl.live[image{t.repo, t.digest}] || pl.keeps(t.digest) {
			continue
		}
		g.digests = append(g.digests, t.digest)
		g.tags = append(g.tags, t.key())
	}
}

// addReferrers adds the entries that list a manifest that is not kept as a referrer.
func (pl *planner) addReferrers() {
	g := &pl.garbage
	for _, o := range pl.inv.referrers {
		subjectDir := path.Dir(o.Key)
		repoDir := path.Dir(subjectDir)
		referrer := image{repoOf(path.Base(repoDir)), digestOf(path.Base(o.Key))}
		if pl.live[referrer] || pl.keeps(referrer.digest) {
			continue
		}
		g.digests = append(g.digests, referrer.digest)
		g.rest = append(g.rest, o.Key)
	}
}

// addBlobs adds the blobs that no live manifest refers to, with their content.
func (pl *planner) addBlobs() {
	referenced := map[digest.Digest]bool{}
	for i := range pl.live {
		for _, b := range pl.inv.manifests[i].doc.blobs {
			referenced[b.digest] = true
		}
	}
	g := &pl.garbage
	for _, b := range pl.inv.blobs {
		if referenced[b.digest] || pl.keeps(b.digest) {
			continue
		}
		g.digests = append(g.digests, b.digest)
		g.blobs = append(g.blobs, dirBlobs+digestKey(b.digest))
		g.rest = append(g.rest, b.content.keys()...)
		g.bytes += b.content.Size
	}
}

// addAbandonedUploads adds the objects of idle uploads that belong to no blob.
func (pl *planner) addAbandonedUploads() {
	committed := map[string]bool{}
	for _, b := range pl.inv.blobs {
		for _, key := range b.content.keys() {
			committed[key] = true
		}
	}
	active := map[string]bool{}
	for _, o := range pl.inv.uploads {
		if pl.policy.now.Sub(o.ModTime) < gracePeriod {
			active[uploadOf(o.Key)] = true
		}
	}
	g := &pl.garbage
	for _, o := range pl.inv.uploads {
		if committed[o.Key] || active[uploadOf(o.Key)] {
			continue
		}
		g.rest = append(g.rest, o.Key)
		if strings.HasPrefix(o.Key, dirData) {
			g.bytes += o.Size
		}
	}
}

// uploadOf returns the upload that an object belongs to.
func uploadOf(key string) string {
	upload, _, _ := strings.Cut(path.Base(key), "_")
	return upload
}

// liveImages returns the manifests that are kept, with their children and referrers.
func liveImages(inv *inventory, p policy, keep func(digest.Digest) bool) map[image]bool {
	var queue []image
	for i, e := range inv.manifests {
		released := len(p.releases.of(i)) > 0
		predatesRestore := e.origin.At.Before(p.restored)
		if keep(i.digest) || released || p.runners[i] || predatesRestore {
			queue = append(queue, i)
		}
	}
	for _, t := range inv.tags {
		if !p.transient {
			queue = append(queue, image{t.repo, t.digest})
		}
	}
	return reachable(inv, queue)
}

// reachable returns those of the queued manifests that exist, with their children and referrers at any depth.
func reachable(inv *inventory, queue []image) map[image]bool {
	referrers := map[image][]image{}
	for i, e := range inv.manifests {
		if e.doc.subject != "" {
			subject := image{i.repo, e.doc.subject}
			referrers[subject] = append(referrers[subject], i)
		}
	}
	live := map[image]bool{}
	for len(queue) > 0 {
		i := queue[0]
		queue = queue[1:]
		e := inv.manifests[i]
		if e == nil || live[i] {
			continue
		}
		live[i] = true
		queue = append(queue, referrers[i]...)
		for _, child := range e.doc.children {
			queue = append(queue, image{i.repo, child.digest})
		}
	}
	return live
}
