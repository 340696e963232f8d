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

// garbage is what a collection deletes.
type garbage struct {
	digests []digest.Digest // for the sweep
	// The keys are deleted in this order, so that an interruption leaves no reference to missing content.
	tags, indexes, manifests, blobs, rest []string
	bytes                                 int64
}

// plan returns the garbage of an inventory. It is a pure function.
func plan(inv *inventory, p policy) (g garbage) {
	needed := map[digest.Digest]bool{}
	expire := func(marks []mark, lifetime time.Duration) {
		patient := p
		patient.early = false
		for _, m := range marks {
			if p.holds(m, lifetime) {
				needed[m.digest] = true
			} else if !patient.holds(m, lifetime) {
				g.rest = append(g.rest, m.key)
			}
		}
	}
	expire(inv.pins, p.retention)
	expire(inv.uses, pushPeriod)
	keep := func(d digest.Digest) bool { return needed[d] || inv.claimed[d] || p.only != nil && !p.only[d] }

	live, referenced := liveImages(inv, p, keep), map[digest.Digest]bool{}
	for i, e := range inv.manifests {
		switch {
		case live[i]:
			for _, b := range e.doc.blobs {
				referenced[b.digest] = true
			}
			continue
		case isIndex(e.origin.MediaType):
			g.indexes = append(g.indexes, manifestKey(i.repo, i.digest))
		default:
			g.manifests = append(g.manifests, manifestKey(i.repo, i.digest))
		}
		g.digests, g.bytes = append(g.digests, i.digest), g.bytes+e.size
	}
	for _, t := range inv.tags {
		if p.transient && !live[image{t.repo, t.digest}] && !keep(t.digest) {
			g.digests = append(g.digests, t.digest)
			g.tags = append(g.tags, t.key())
		}
	}
	for _, o := range inv.referrers {
		i := image{repoOf(path.Base(path.Dir(path.Dir(o.Key)))), digestOf(path.Base(o.Key))}
		if !live[i] && !keep(i.digest) {
			g.digests, g.rest = append(g.digests, i.digest), append(g.rest, o.Key)
		}
	}
	committed := map[string]bool{}
	for _, b := range inv.blobs {
		keys := b.content.keys()
		for _, key := range keys {
			committed[key] = true
		}
		if !referenced[b.digest] && !keep(b.digest) {
			g.digests, g.blobs = append(g.digests, b.digest), append(g.blobs, dirBlobs+digestKey(b.digest))
			g.rest, g.bytes = append(g.rest, keys...), g.bytes+b.content.Size
		}
	}
	g.addAbandoned(inv, committed, p.now)
	g.rest = append(g.rest, inv.stale...)
	return g
}

// liveImages returns the manifests that are kept, with their children and referrers.
func liveImages(inv *inventory, p policy, keep func(digest.Digest) bool) map[image]bool {
	var queue []image
	for i, e := range inv.manifests {
		if keep(i.digest) || len(p.releases.of(i)) > 0 || p.runners[i] || e.origin.At.Before(p.restored) {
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
		if e := inv.manifests[i]; e != nil && !live[i] {
			live[i] = true
			queue = append(queue, referrers[i]...)
			for _, child := range e.doc.children {
				queue = append(queue, image{i.repo, child.digest})
			}
		}
	}
	return live
}

// addAbandoned adds the objects of idle uploads that belong to no blob.
func (g *garbage) addAbandoned(inv *inventory, committed map[string]bool, now time.Time) {
	uploadOf := func(key string) string {
		upload, _, _ := strings.Cut(path.Base(key), "_")
		return upload
	}
	active := map[string]bool{}
	for _, o := range inv.uploads {
		if now.Sub(o.ModTime) < gracePeriod {
			active[uploadOf(o.Key)] = true
		}
	}
	for _, o := range inv.uploads {
		if !committed[o.Key] && !active[uploadOf(o.Key)] {
			g.rest = append(g.rest, o.Key)
			if strings.HasPrefix(o.Key, dirData) {
				g.bytes += o.Size
			}
		}
	}
}
