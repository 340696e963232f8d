package disk

import (
	"cmp"
	"slices"
	"time"
)

// Plan says what goes, in order, so that the disks get below their marks and
// the kinds below their caps; nothing while all are. It never names anything in
// use, nor what is not the agent's to delete.
func Plan(disks []Usage, items []Item, m Marks, now time.Time) []Item {
	queue := candidates(items)
	chosen := map[int]bool{}
	for kind, limit := range m.Caps {
		excess := -limit
		for _, i := range items {
			if i.Kind == kind {
				excess += i.Bytes
			}
		}
		for n, i := range queue {
			if excess > 0 && i.Kind == kind {
				chosen[n] = true
				excess -= i.Bytes
			}
		}
	}
	for _, u := range disks {
		relieve(u, queue, chosen, m, now)
	}
	var out []Item
	for n, i := range queue {
		if chosen[n] {
			out = append(out, i)
		}
	}
	return out
}

// onlyHere is how long after its last use a thing stays that may be nowhere else.
const onlyHere = 7 * 24 * time.Hour

// relieve chooses what has to go from one disk.
func relieve(u Usage, queue []Item, chosen map[int]bool, m Marks, now time.Time) {
	need := u.need(m)
	if need == none {
		return
	}
	goal := u.goal(m)
	var mine []int
	for n, i := range queue {
		rest := m.Fresh
		if i.Only {
			rest = onlyHere
		}
		switch fresh := i.Kind.turn() > 0 && now.Sub(i.Used).Abs() < rest; {
		case !slices.Contains(u.Places, i.Place), fresh && need < much:
		case chosen[n]:
			goal -= i.Bytes
		default:
			mine = append(mine, n)
		}
	}
	// Nobody knows how many inodes a thing has: a part goes, and all is measured again.
	least := 0
	if u.Inodes >= m.Start {
		least = (len(mine) + 3) / 4
	}
	for k, n := range mine {
		if goal <= 0 && k >= least {
			return
		}
		chosen[n] = true
		goal -= queue[n].Bytes
	}
}

// Everything says what goes when all that may go shall, of the given kinds, or
// with none of every kind.
func Everything(items []Item, kinds []Kind) []Item {
	var out []Item
	for _, i := range candidates(items) {
		if len(kinds) == 0 || slices.Contains(kinds, i.Kind) {
			out = append(out, i)
		}
	}
	return out
}

// joinSpares counts each spare part towards its item, if the plan deletes that too.
func joinSpares(plan []Item) (joined []Item) {
	wholes := map[string]int{}
	for _, i := range slices.Backward(plan) { // spare parts come first
		whole := i
		whole.Spare = false
		n, planned := wholes[key(whole)]
		if i.Spare && planned {
			joined[n].Bytes += i.Bytes
			continue
		}
		wholes[key(i)] = len(joined)
		joined = append(joined, i)
	}
	slices.Reverse(joined)
	return joined
}

// candidates is what may go, in the order in which it goes.
func candidates(items []Item) []Item {
	var out []Item
	for _, i := range items {
		if !i.InUse && !i.Foreign {
			out = append(out, i)
		}
	}
	slices.SortStableFunc(out, func(a, b Item) int {
		return cmp.Or(cmp.Compare(a.turn(), b.turn()), a.Used.Compare(b.Used), cmp.Compare(a.Name, b.Name))
	})
	return out
}
