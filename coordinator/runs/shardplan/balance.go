package shardplan

import (
	"cmp"
	"math/bits"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/testsplit"
)

// maxComparisons ends the search for exchanges in a long list, which the greedy order alone balances.
const maxComparisons = 10_000_000

// planOf divides a list among count shards.
func planOf(req testsplit.Request, count int, t *timings) ci.TestSplit {
	millis, timed := t.millis()
	b := balance(millis, count)
	split := ci.TestSplit{Digest: digestOf(req), Tests: len(req.Tests), Shards: pack(b.shardOf, count), Timed: timed, Tracked: true}
	if timed == 0 {
		split.Note = t.whyNone()
	} else {
		split.From, split.Millis = t.from, b.load
	}
	return split
}

// division assigns tests to shards.
type division struct {
	millis  []int64 // by test
	shardOf []int   // by test
	load    []int64 // by shard
}

// balance gives each test, longest first, to the shard with the least load, and then exchanges
// tests with the slowest shard while that helps. Durations must be positive; then no shard is
// empty unless there are fewer tests than shards.
func balance(millis []int64, count int) division {
	d := division{millis: millis, shardOf: make([]int, len(millis)), load: make([]int64, count)}
	order := make([]int, len(millis))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(millis[b], millis[a]) })
	for _, test := range order {
		shard := slices.Index(d.load, slices.Min(d.load))
		d.shardOf[test] = shard
		d.load[shard] += millis[test]
	}
	budget := maxComparisons
	for d.exchange(&budget) {
	}
	return d
}

// exchange swaps the test of the slowest shard for a shorter one of another that helps most.
// It reports whether there was such a pair.
func (d *division) exchange(budget *int) bool {
	slowest := slices.Index(d.load, slices.Max(d.load))
	best, give, take := d.load[slowest], -1, -1
	for a, shard := range d.shardOf {
		if shard != slowest {
			continue
		}
		*budget -= len(d.shardOf)
		if *budget < 0 {
			return false
		}
		for b, other := range d.shardOf {
			moved := d.millis[a] - d.millis[b]
			longer := max(d.load[slowest]-moved, d.load[other]+moved)
			if longer < best {
				best, give, take = longer, a, b
			}
		}
	}
	if give < 0 {
		return false
	}
	other, moved := d.shardOf[take], d.millis[give]-d.millis[take]
	d.load[slowest] -= moved
	d.load[other] += moved
	d.shardOf[give], d.shardOf[take] = other, slowest
	return true
}

// pack encodes ci.TestSplit.Shards, lowest bit first.
func pack(shardOf []int, count int) []byte {
	width := bits.Len(uint(count - 1))
	packed := make([]byte, (len(shardOf)*width+7)/8)
	for bit := range len(shardOf) * width {
		packed[bit/8] |= byte(shardOf[bit/width]>>(bit%width)&1) << (bit % 8)
	}
	return packed
}

func unpack(packed []byte, tests, count int) []int {
	width := bits.Len(uint(count - 1))
	shardOf := make([]int, tests)
	for bit := range tests * width {
		shardOf[bit/width] |= int(packed[bit/8]>>(bit%8)&1) << (bit % width)
	}
	return shardOf
}
