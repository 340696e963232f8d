// Package queue orders waiting steps: fair between tenants, first come first
// served among the like of one tenant. It is pure.
package queue

import (
	"cmp"
	"container/heap"

	"github.com/tidwall/btree"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Item is a step that waits for an agent.
type Item struct {
	Attempt ci.AttemptID
	Tenant  ci.TenantID
	Class   string         // what it asks of an agent: items of one class are alike to the scheduler
	Since   ci.ClusterTime // the order within a lane
	Cost    float64        // what running it is charged, 1 for an ordinary step
	// Priority comes before Since. It gains a tenant no turns.
	Priority int
}

func (i *Item) less(o *Item) bool {
	if c := cmp.Or(cmp.Compare(o.Priority, i.Priority), cmp.Compare(i.Since, o.Since)); c != 0 {
		return c < 0
	}
	return i.Attempt < o.Attempt
}

// laneKey names a lane: the items of one class of one tenant.
type laneKey struct {
	tenant ci.TenantID
	class  string
}

type lane = btree.BTreeG[*Item]

func (i *Item) lane() laneKey { return laneKey{i.Tenant, i.Class} }

// Fair is the waiting line. Between tenants it is start-time fair queuing
// (Goyal, Vin and Cheng, 1996): a tenant's clock advances by what it is
// charged, and the tenant whose clock is behind goes first. A tenant that comes
// back after a pause starts at the present, so it cannot save up turns. It is
// incremental: nothing is ever sorted.
type Fair struct {
	lanes  map[laneKey]*lane
	items  map[ci.AttemptID]*Item
	clocks map[ci.TenantID]float64
	now    float64 // the start of the latest turn
}

// NewFair returns an empty line.
func NewFair() *Fair {
	return &Fair{lanes: map[laneKey]*lane{}, items: map[ci.AttemptID]*Item{}, clocks: map[ci.TenantID]float64{}}
}

// Len returns how many items wait.
func (f *Fair) Len() int { return len(f.items) }

// Has reports whether the attempt waits.
func (f *Fair) Has(id ci.AttemptID) bool { return f.items[id] != nil }

// Item returns a waiting item.
func (f *Fair) Item(id ci.AttemptID) (Item, bool) {
	if item := f.items[id]; item != nil {
		return *item, true
	}
	return Item{}, false
}

// First returns the next item of a tenant's class.
func (f *Fair) First(tenant ci.TenantID, class string) (Item, bool) {
	l := f.lanes[laneKey{tenant, class}]
	if l == nil {
		return Item{}, false
	}
	first, _ := l.Min()
	return *first, true
}

// Add puts an item in line. One that waits already keeps its place.
func (f *Fair) Add(item Item) {
	if f.Has(item.Attempt) {
		return
	}
	l := f.lanes[item.lane()]
	if l == nil {
		l = btree.NewBTreeGOptions((*Item).less, btree.Options{NoLocks: true})
		f.lanes[item.lane()] = l
	}
	l.Set(&item)
	f.items[item.Attempt] = &item
}

// Remove takes an item out without a charge.
func (f *Fair) Remove(id ci.AttemptID) {
	item := f.items[id]
	if item == nil {
		return
	}
	l := f.lanes[item.lane()]
	l.Delete(item)
	if l.Len() == 0 {
		delete(f.lanes, item.lane())
	}
	delete(f.items, id)
}

// Charge takes an item out and advances its tenant's clock.
func (f *Fair) Charge(item Item) {
	f.Remove(item.Attempt)
	start := max(f.clocks[item.Tenant], f.now)
	f.now = start
	f.clocks[item.Tenant] = start + max(item.Cost, 1)
}

// Pass offers items in fair order while more returns true: take says whether an item found a place. After a refusal
// the rest of its lane is not offered in this pass, for it asks the same. Pass reports whether it has finished every lane.
func (f *Fair) Pass(more func() bool, take func(Item) bool) bool {
	if !more() {
		return len(f.lanes) == 0
	}
	line := make(turns, 0, len(f.lanes))
	for key, l := range f.lanes {
		first, _ := l.Min()
		line = append(line, turn{key: key, head: first, at: f.turnOf(key.tenant)})
	}
	heap.Init(&line)
	for len(line) > 0 && more() {
		next := &line[0]
		// Clocks only go forward: whose turn is still where it was is before all others.
		if at := f.turnOf(next.key.tenant); at != next.at {
			next.at = at
			heap.Fix(&line, 0)
			continue
		}
		if !take(*next.head) {
			heap.Pop(&line)
			continue
		}
		f.Charge(*next.head)
		l := f.lanes[next.key]
		if l == nil {
			heap.Pop(&line)
			continue
		}
		next.head, _ = l.Min()
		heap.Fix(&line, 0)
	}
	return len(line) == 0
}

// Preview is Pass on a copy: it leaves the items and the tenants' clocks as they are.
func (f *Fair) Preview(take func(Item) bool) {
	copied := NewFair()
	copied.now = f.now
	for key, l := range f.lanes {
		copied.lanes[key] = l.Copy()
		copied.clocks[key.tenant] = f.clocks[key.tenant]
	}
	copied.Pass(always, func(item Item) bool {
		copied.items[item.Attempt] = &item
		return take(item)
	})
}

// turnOf is when the tenant's next item has its turn.
func (f *Fair) turnOf(t ci.TenantID) float64 { return max(f.clocks[t], f.now) }

// turn is a lane with what is first in it.
type turn struct {
	key  laneKey
	head *Item
	at   float64
}

type turns []turn

func (t turns) Len() int { return len(t) }

func (t turns) Less(i, j int) bool {
	return t[i].at < t[j].at || t[i].at == t[j].at && t[i].head.less(t[j].head)
}

func (t turns) Swap(i, j int) { t[i], t[j] = t[j], t[i] }

// Push and Pop are for container/heap.
func (t *turns) Push(x any) { *t = append(*t, x.(turn)) }

// Pop removes the last element.
func (t *turns) Pop() any {
	old := *t
	last := old[len(old)-1]
	*t = old[:len(old)-1]
	return last
}

// Ahead returns how many items of the same lane wait before this one.
func (f *Fair) Ahead(id ci.AttemptID) int {
	if !f.Has(id) {
		return 0
	}
	n := 0
	f.lanes[f.items[id].lane()].Scan(func(other *Item) bool {
		if other.Attempt == id {
			return false
		}
		n++
		return n < 1000 // enough to say "many"
	})
	return n
}

func always() bool { return true }
