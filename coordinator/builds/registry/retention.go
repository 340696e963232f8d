package registry

import (
	"context"
	"strings"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/slipway-ci/slipway/shared/ci"
)

// endRetention deletes the pins of images, their platform images and their referrers, as far as the
// caller may delete those. The next collection then deletes the ones that nothing else keeps.
func (s space) endRetention(ctx context.Context, inv *inventory, roots []image, c Caller) error {
	status := runStatus(s.cfg.Source.View(), time.Now(), 0)
	rule := unpinning{
		mayDelete: func(e *entry) bool {
			return decide(c, request{action: change, tenant: s.tenant.ID, trust: e.origin.Trust}) == nil
		},
		active: func(run ci.RunID) bool {
			_, active := status(run)
			return active && run != c.run
		},
	}
	var keys []string
	for _, root := range roots {
		keys = append(keys, rule.pins(inv, root)...)
	}
	for _, key := range keys {
		s.pinned.Delete(s.prefix + key)
	}
	s.account(s).allowReclaim()
	return s.delete(ctx, keys...)
}

// unpinning decides which pins end with an image.
type unpinning struct {
	mayDelete func(*entry) bool
	// active reports whether a run still needs its images.
	active func(ci.RunID) bool
}

// pins returns the keys of the pins to delete. It is a pure function. A pin stays if its run is
// active, or if it is newer than all of the root's: that part has since been used on its own.
func (u unpinning) pins(inv *inventory, root image) (keys []string) {
	parts := reachable(inv, []image{root})
	ending := map[digest.Digest]bool{}
	for i := range parts {
		ending[i.digest] = true
	}
	// A pin names no repository, so it also retains the copies in other repositories.
	for i, e := range inv.manifests {
		if !parts[i] || !u.mayDelete(e) {
			delete(ending, i.digest)
		}
	}
	var lastUse time.Time
	for _, pin := range inv.pins {
		if pin.digest == root.digest && pin.at.After(lastUse) {
			lastUse = pin.at
		}
	}
	attached := referrersOf(inv, parts)
	for _, pin := range inv.pins {
		run, byRun := strings.CutPrefix(pin.holder, runHolder)
		inUse := byRun && u.active(ci.RunID(run))
		usedSince := pin.at.After(lastUse) && !attached[pin.digest]
		if ending[pin.digest] && !inUse && !usedSince {
			keys = append(keys, pin.key)
		}
	}
	return keys
}

// referrersOf returns the parts that describe another, such as signatures. They have no use of their own.
func referrersOf(inv *inventory, parts map[image]bool) map[digest.Digest]bool {
	referrers := map[digest.Digest]bool{}
	for i := range parts {
		referrers[i.digest] = inv.manifests[i].doc.subject != ""
	}
	return referrers
}
