package toolstore

import (
	"bufio"
	"io"
	"maps"
	"slices"
	"sort"
	"time"
)

// A segment of an index has the number of its packs (4 bytes), their packRefs, and sorted slots. A slot
// has the first 48 bits of a key and the number of a pack that may hold it.
const (
	slotSize       = 8
	packMask       = 1<<16 - 1
	maxSlots       = 500_000
	maxSegmentSize = 4 + packMask*packRefSize + maxSlots*slotSize
	// forgetAfter is the age at which a pack leaves the index. Entries in use are in newer packs by then.
	forgetAfter = 30 * 24 * time.Hour
)

func fingerprint(key Key) uint64 { return byteOrder.Uint64(key[:]) &^ packMask }

// packContents has the fingerprints of each pack.
type packContents map[packRef][]uint64

// trim forgets the oldest packs that do not fit into a segment, and returns the others.
func (c packContents) trim() (kept []packRef) {
	slots := 0
	for _, p := range slices.SortedFunc(maps.Keys(c), newestFirst) {
		slots += len(c[p])
		if slots > maxSlots || len(kept) == packMask || p.age() > forgetAfter {
			delete(c, p)
			continue
		}
		kept = append(kept, p)
	}
	return kept
}

func (c packContents) encode() []byte {
	packs := c.trim()
	data := byteOrder.AppendUint32(nil, uint32(len(packs)))
	var slots []uint64
	for i, p := range packs {
		data = append(data, p[:]...)
		for _, f := range c[p] {
			slots = append(slots, f|uint64(i))
		}
	}
	slices.Sort(slots)
	data = slices.Grow(data, len(slots)*slotSize)
	for _, slot := range slots {
		data = byteOrder.AppendUint64(data, slot)
	}
	return data
}

// segment reads a segment in place, so that an index takes no memory.
type segment struct {
	data         io.ReaderAt
	packs, slots int64
}

// openSegment treats a malformed segment as empty.
func openSegment(data io.ReaderAt, size int64) segment {
	var header [4]byte
	_, err := data.ReadAt(header[:], 0)
	s := segment{data: data, packs: int64(byteOrder.Uint32(header[:]))}
	if err != nil || s.packs > packMask || size < s.slotOffset(0) {
		return segment{data: data}
	}
	s.slots = (size - s.slotOffset(0)) / slotSize
	return s
}

func (s segment) slotOffset(i int64) int64 { return 4 + s.packs*packRefSize + i*slotSize }

func (s segment) slot(i int64) uint64 {
	var b [slotSize]byte
	_, _ = s.data.ReadAt(b[:], s.slotOffset(i)) // a wrong slot is a miss
	return byteOrder.Uint64(b[:])
}

func (s segment) pack(number int64) (p packRef) {
	_, _ = s.data.ReadAt(p[:], 4+number*packRefSize) // a wrong pack is a miss
	return p
}

// find returns the newest packs that may have a key.
func (s segment) find(key Key) (packs []packRef) {
	want := fingerprint(key)
	first := sort.Search(int(s.slots), func(i int) bool { return s.slot(int64(i)) >= want })
	for i := int64(first); i < s.slots && len(packs) < maxCandidates; i++ {
		slot := s.slot(i)
		if slot&^packMask != want {
			break
		}
		packs = append(packs, s.pack(int64(slot&packMask)))
	}
	return packs
}

// addTo adds the segment's packs of one scope to c.
func (s segment) addTo(c packContents, id scopeID) error {
	byNumber := make([][]uint64, s.packs)
	r := bufio.NewReader(io.NewSectionReader(s.data, s.slotOffset(0), s.slots*slotSize))
	var b [slotSize]byte
	for range s.slots {
		_, err := io.ReadFull(r, b[:])
		if err != nil {
			return err
		}
		slot := byteOrder.Uint64(b[:])
		number := int64(slot & packMask)
		if number < s.packs {
			byNumber[number] = append(byNumber[number], slot&^packMask)
		}
	}
	for number, fingerprints := range byNumber {
		p := s.pack(int64(number))
		if p.scope() == id && len(fingerprints) <= packEntries {
			c[p] = fingerprints
		}
	}
	c.trim()
	return nil
}
