package search

import (
	"hash/maphash"
	"math"
	"math/bits"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	rows = 2048 // bits of a run's signature, which therefore takes 256 bytes
	// probes is how many bits a prefix sets. A typical run has 110 prefixes, and is then a
	// false candidate for about one word in 6,000.
	probes = 9
	// maxPrefix is the length of the longest prefix of a word in a signature, in bytes.
	maxPrefix = 20
)

// seed is random, so that commit messages cannot be chosen to collide with a query.
var seed = maphash.MakeSeed()

// signatures holds a Bloom filter of the word prefixes of each run of one tenant. The filters are
// stored by bit rather than by run, so a query reads only its own bits, for 64 runs at a time.
type signatures struct {
	ids []ci.RunID // in the order of addition
	// bits has one row of stride words for each bit of a signature. Run i is bit i of every row.
	bits   []uint64
	stride int
}

func newSignatures(capacity int) *signatures {
	stride := capacity/64 + 1
	return &signatures{ids: make([]ci.RunID, 0, capacity), bits: make([]uint64, rows*stride), stride: stride}
}

// eachRow calls fn for the rows of a prefix.
func eachRow(prefix string, fn func(row int)) {
	h := maphash.String(seed, prefix)
	for range probes {
		fn(int(h / (math.MaxUint64/rows + 1)))
		h = h*6364136223846793005 + 1 // the next value of a linear congruential generator
	}
}

func (s *signatures) add(id ci.RunID, words []word) {
	n := len(s.ids)
	if n == 64*s.stride {
		s.grow()
	}
	s.ids = append(s.ids, id)
	for _, w := range words {
		for length := min(w.min, maxPrefix); length <= min(len(w.text), maxPrefix); length++ {
			eachRow(w.text[:length], func(row int) { s.bits[row*s.stride+n/64] |= 1 << (n % 64) })
		}
	}
}

func (s *signatures) grow() {
	stride := s.stride + s.stride/4 + 1
	grown := make([]uint64, rows*stride)
	for row := range rows {
		copy(grown[row*stride:], s.bits[row*s.stride:][:s.stride])
	}
	s.bits, s.stride = grown, stride
}

// candidates calls fn for each run that may have all terms, last added first, until fn returns false.
func (s *signatures) candidates(terms []string, fn func(ci.RunID) bool) {
	var offsets []int
	for _, term := range terms {
		eachRow(term[:min(len(term), maxPrefix)], func(row int) { offsets = append(offsets, row*s.stride) })
	}
	slices.Sort(offsets)
	offsets = slices.Compact(offsets)
	for block := s.stride - 1; block >= 0 && len(offsets) > 0; block-- {
		found := ^uint64(0)
		for _, offset := range offsets {
			if found &= s.bits[offset+block]; found == 0 {
				break
			}
		}
		for found != 0 {
			last := bits.Len64(found) - 1
			if found &^= 1 << last; !fn(s.ids[64*block+last]) {
				return
			}
		}
	}
}
