package dockerproxy

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
)

// Claims keeps the attempts of one engine from moving an image name while another one relies on it.
// The zero value is ready for use, and is safe for concurrent use.
type Claims struct {
	// restoring serializes the readers that give a name the same image. The containerd store moves a name in two steps.
	restoring sync.Mutex

	mu      sync.Mutex
	granted []*claim
	waiting []*claim      // oldest first
	changed chan struct{} // closed and replaced when a claim is released or withdrawn
	// displaced has the pulled names that readers have moved to their own, possibly older images.
	displaced map[string]displacement
}

// displacement is a name's move from one image to another.
type displacement struct{ from, to string }

// These stand for images without a name in claim.exposes and claim.deletes.
const (
	// anyImage covers whatever an unfinished request may use or create.
	anyImage = "<any image>"
	// layerCache covers the images that the classic builder may use as its cache.
	layerCache = "<layer cache>"
)

// claim is one request's use of names. Any number of requests may write a name, because each learns its own image
// from the engine's response.
type claim struct {
	owner  string            // the attempt
	label  string            // names the owner to other attempts
	reads  map[string]string // the image that each name must have, "" if it must not exist, or anyImage
	writes []string
	// exposes has the names that alone keep the request's image until it is held. deletes has those whose image
	// the request may delete, as BuildKit does on the containerd store when it takes a name.
	exposes, deletes []string
}

// excludeWriters makes a claim conflict with every other claim that writes one of its names.
func (c *claim) excludeWriters() {
	reads := map[string]string{}
	for _, name := range c.writes {
		reads[name] = anyImage
	}
	maps.Copy(reads, c.reads)
	c.reads = reads
}

// conflict returns a name that two claims cannot use concurrently, or "".
func (c *claim) conflict(other *claim) string {
	if c.owner == other.owner {
		return ""
	}
	for _, name := range slices.Sorted(maps.Keys(c.reads)) {
		id, isRead := other.reads[name]
		if (isRead && id != c.reads[name]) || slices.Contains(other.writes, name) {
			return name
		}
	}
	for _, name := range c.writes {
		_, isRead := other.reads[name]
		if isRead {
			return name
		}
	}
	return cmp.Or(firstCommon(c.exposes, other.deletes), firstCommon(c.deletes, other.exposes))
}

func firstCommon(a, b []string) string {
	for _, name := range a {
		if slices.Contains(b, name) {
			return name
		}
	}
	return ""
}

func (c *claim) firstConflict(others []*claim) *claim {
	for _, other := range others {
		if c.conflict(other) != "" {
			return other
		}
	}
	return nil
}

// try grants a claim unless it conflicts with a granted one. It is for short requests, which may pass waiting ones.
func (t *Claims) try(c *claim) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if c.firstConflict(t.granted) != nil {
		return false
	}
	t.granted = append(t.granted, c)
	return true
}

// await grants a claim after the conflicting ones before it. It calls onWait once, if it has to wait.
func (t *Claims) await(ctx context.Context, c *claim, onWait func(name, holder string)) error {
	t.mu.Lock()
	t.waiting = append(t.waiting, c)
	t.mu.Unlock()
	defer t.remove(&t.waiting, c)
	for first := true; ; first = false {
		blocker, changed, err := t.advance(c)
		if blocker == nil || err != nil {
			return err
		}
		if first {
			onWait(c.conflict(blocker), blocker.label)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// advance grants a waiting claim, or returns the one that it waits for.
func (t *Claims) advance(c *claim) (blocker *claim, changed <-chan struct{}, _ error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	blocker = c.firstConflict(t.granted)
	if blocker != nil && t.waitsFor(c, c.owner, map[*claim]bool{}) {
		return nil, nil, fmt.Errorf("this step and %s each need an image name that the other is using, such as %s; retry the step, or use docker: private",
			blocker.label, c.conflict(blocker))
	}
	// The builds of one client can wait for each other, so an owner that has begun does not queue again.
	hasBegun := slices.ContainsFunc(t.granted, func(other *claim) bool { return other.owner == c.owner })
	if blocker == nil && !hasBegun {
		blocker = c.firstConflict(t.waiting[:slices.Index(t.waiting, c)])
	}
	if blocker == nil {
		t.granted = append(t.granted, c)
	}
	if t.changed == nil {
		t.changed = make(chan struct{})
	}
	return blocker, t.changed, nil
}

// waitsFor reports whether a waiting claim depends on a granted one of owner, through the waiting claims of its blockers' owners.
func (t *Claims) waitsFor(c *claim, owner string, visited map[*claim]bool) bool {
	visited[c] = true
	for _, held := range t.granted {
		if c.conflict(held) == "" {
			continue
		}
		if held.owner == owner {
			return true
		}
		for _, next := range t.waiting {
			if next.owner == held.owner && !visited[next] && t.waitsFor(next, owner, visited) {
				return true
			}
		}
	}
	return false
}

func (t *Claims) release(c *claim) { t.remove(&t.granted, c) }

func (t *Claims) remove(from *[]*claim, c *claim) {
	t.mu.Lock()
	defer t.mu.Unlock()
	*from = slices.DeleteFunc(*from, func(other *claim) bool { return other == c })
	if t.changed != nil {
		close(t.changed)
		t.changed = nil
	}
}

// displace notes that a reader has moved a name.
func (t *Claims) displace(name string, move displacement) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.displaced == nil {
		t.displaced = map[string]displacement{}
	}
	earlier, exists := t.displaced[name]
	if exists && earlier.to == move.from {
		move.from = earlier.from
	}
	t.displaced[name] = move
}

// takeDisplaced returns the displaced names that no request uses any longer, and a granted claim to move them back.
func (t *Claims) takeDisplaced() (map[string]displacement, *claim) {
	t.mu.Lock()
	defer t.mu.Unlock()
	due := map[string]displacement{}
	all := &claim{label: "another step", reads: map[string]string{}, exposes: []string{anyImage}}
	for name, move := range t.displaced {
		if exclusive(name).firstConflict(t.granted) == nil {
			due[name] = move
			all.reads[name] = move.from
			all.writes = append(all.writes, name)
			delete(t.displaced, name)
		}
	}
	if len(due) == 0 {
		return nil, nil
	}
	t.granted = append(t.granted, all)
	return due, all
}

// isWriting reports whether a request of owner may be setting a name.
func (t *Claims) isWriting(owner, name string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.ContainsFunc(t.granted, func(c *claim) bool { return c.owner == owner && slices.Contains(c.writes, name) })
}
