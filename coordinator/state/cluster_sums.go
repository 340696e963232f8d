package state

import (
	"crypto/sha256"
	"encoding/binary"
	"sync"
)

// SumEvery is how many entries of the log lie between two sums of the state.
const SumEvery = 1000

// Sum is a hash of the state as it was after one entry: equal on all members, or one
// of them has gone astray. It leaves out the events, which follow from the rest.
type Sum struct {
	Index uint64
	Hash  [sha256.Size]byte
}

// sums keeps what a sum takes. To hash everything each time would cost what a
// snapshot costs; so the hashes of all rows are added up, and only rows that came or
// went since the last sum are hashed again. Apply notes which those are, and someone
// else does the hashing: rows never change, so they may be hashed late.
type sums struct {
	entry []swap // of the entry that is being applied; a panic takes it back

	mu    sync.Mutex
	base  *View       // all rows of it count anew; nil for none
	since map[any]int // rows that came (+) and went (-) since the last mark
	till  map[any]int // the same up to the last mark, until somebody hashes them
	at    *View       // what the last mark is of
	due   chan struct{}

	total lanes // of Store.Sum's caller alone
}

type swap struct{ old, now any }

func newSums() *sums { return &sums{since: map[any]int{}, due: make(chan struct{}, 1)} }

// begin makes v the state that all else comes after.
func (s *sums) begin(v *View) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.entry, s.base, s.since, s.till, s.at = nil, v, map[any]int{}, nil, nil
	s.wake()
}

func (s *sums) wake() {
	select {
	case s.due <- struct{}{}:
	default: // it is known
	}
}

// commit takes the entry's rows for good. At the end of a stretch v is marked.
func (s *sums) commit(v *View, end bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.entry {
		count(s.since, w.old, -1)
		count(s.since, w.now, 1)
	}
	clear(s.entry) // the rows must not stay in memory
	s.entry = s.entry[:0]
	if !end {
		return
	}
	if s.till == nil {
		s.till, s.since = s.since, map[any]int{}
	} else {
		for row, n := range s.since {
			count(s.till, row, n)
		}
		clear(s.since)
	}
	s.at = v
	s.wake()
}

func count(rows map[any]int, row any, n int) {
	if row == nil {
		return
	}
	if n += rows[row]; n == 0 {
		delete(rows, row)
		return
	}
	rows[row] = n
}

// SumDue receives when there is something for Sum to do.
func (s *Store) SumDue() <-chan struct{} { return s.sums.due }

// Sum returns the hash of the state after the last entry that one is due of; false
// while there is none. It is slow, and for one caller at a time.
func (s *Store) Sum() (Sum, bool) {
	m := s.sums
	m.mu.Lock()
	base, rows, at := m.base, m.till, m.at
	m.base, m.till, m.at = nil, nil, nil
	m.mu.Unlock()
	if base != nil {
		m.total = lanes{}
		base.t.eachRow(func(row any) { m.total.add(row, 1) })
	}
	for row, n := range rows {
		m.total.add(row, n)
	}
	if at == nil {
		return Sum{}, false
	}
	meta := encoded([]any{at.t.meta, at.t.level, at.t.clusterKeys})
	for _, n := range m.total {
		meta = binary.BigEndian.AppendUint64(meta, n)
	}
	return Sum{Index: at.Index(), Hash: sha256.Sum256(meta)}, true
}

// lanes is a sum of hashes in which the order of rows plays no part.
type lanes [4]uint64

func (l *lanes) add(row any, times int) {
	h := sha256.Sum256(encoded(row))
	for i := range l {
		l[i] += uint64(times) * binary.BigEndian.Uint64(h[8*i:])
	}
}

func encoded(row any) []byte {
	data, err := encMode.Marshal(row)
	if err != nil {
		panic(err) // what was decoded can be encoded
	}
	return data
}

// noted makes sums hear of each row that comes or goes, beside whoever else does.
func noted[V comparable](s *sums, also func(old, now V)) func(old, now V) {
	boxed := func(v V) any {
		var none V
		if v == none {
			return nil
		}
		return v
	}
	return func(old, now V) {
		s.entry = append(s.entry, swap{boxed(old), boxed(now)})
		if also != nil {
			also(old, now)
		}
	}
}
