package mask

import (
	"encoding/binary"
	"slices"
	"sort"
)

const (
	headSize   = 4  // bytes at the beginning of a pattern that the filter hashes
	filterBits = 18 // 32 KiB
)

// index finds patterns in time that barely depends on their number. A filter rejects most
// offsets of a text, and a binary search decides the rest.
type index struct {
	patterns []string // sorted and distinct; none is empty or contains a line break
	size     int      // of all patterns together

	first [256]bool // the bytes that begin a pattern
	short [256]bool // those that begin one shorter than headSize
	heads [1 << filterBits / 64]uint64
}

func newIndex(patterns []string) *index {
	slices.Sort(patterns)
	x := &index{patterns: slices.Compact(patterns)}
	for _, p := range x.patterns {
		x.size += len(p)
		x.first[p[0]] = true
		if len(p) < headSize {
			x.short[p[0]] = true
			continue
		}
		h := hashHead([]byte(p[:headSize]))
		x.heads[h/64] |= 1 << (h % 64)
	}
	return x
}

func hashHead(text []byte) uint32 {
	return binary.LittleEndian.Uint32(text) * 0x9e3779b1 >> (32 - filterBits)
}

// mayBegin is false if no pattern begins at the start of text, whatever follows text.
func (x *index) mayBegin(text []byte) bool {
	if len(text) < headSize {
		return x.first[text[0]]
	}
	h := hashHead(text)
	return x.heads[h/64]&(1<<(h%64)) != 0 || x.short[text[0]]
}

// after returns the index of the first pattern that sorts after text.
func (x *index) after(text []byte) int {
	return sort.Search(len(x.patterns), func(i int) bool { return x.patterns[i] > string(text) })
}

// match returns the length of the longest pattern that text begins with, or 0, and the index
// of a longer pattern that begins with text, or -1.
func (x *index) match(text []byte) (length, longer int) {
	i, longer := x.after(text), -1
	if i < len(x.patterns) && len(x.patterns[i]) > len(text) && x.patterns[i][:len(text)] == string(text) {
		longer = i
	}
	for ; i > 0; i = x.after(text) {
		p := x.patterns[i-1]
		if len(p) <= len(text) && p == string(text[:len(p)]) {
			return len(p), longer
		}
		// Any pattern that text begins with sorts before p, so p begins with it too.
		common := 0
		for p[common] == text[common] {
			common++
		}
		text = text[:common]
	}
	return 0, longer
}

func (x *index) mask(text string) string {
	s := &Stream{x: x}
	out := s.Write(nil, []byte(text))
	return string(s.emit(out, len(s.text)))
}
