package state

import (
	"crypto/sha256"
	"encoding/binary"
	"sync"
)

// SumEvery is the number of log entries between two checksums of the state.
const SumEvery = 1000

// Sum is a checksum of the state after one entry. Members with different sums for the same index have diverged. It
// excludes events, which are derived from the rows.
type Sum struct {
	Index uint64
	Hash  [sha256.Size]byte
}

// sums computes checksums incrementally, because hashing every row would cost as much as a snapshot. A checksum adds
// up the hashes of all rows, so only those added or removed since the last checkpoint need hashing. Apply records
// which rows they are, and the caller of Store.Sum hashes them later, which is safe because rows are immutable.
type sums struct {
	entry []rowChange // changes of the entry being applied; discarded if it panics

	mu       sync.Mutex
	base     *View       // if set, the total restarts from all rows of this view
	since    map[any]int // rows added (+) and removed (-) since the last checkpoint
	unhashed map[any]int // the same up to the last checkpoint, not yet hashed
	at       *View       // the state at the last checkpoint
	due      chan struct{}

	total lanes // used only by the caller of Store.Sum
}

type rowChange struct{ old, now any }

func newSums() *sums { return &sums{since: map[any]int{}, due: make(chan struct{}, 1)} }

// begin restarts the checksum from v.
func (s *sums) begin(v *View) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.entry, s.base, s.since, s.unhashed, s.at = nil, v, map[any]int{}, nil, nil
	s.wake()
}

func (s *sums) wake() {
	select {
	case s.due <- struct{}{}:
	default: // already signaled
	}
}

// commit accepts the row changes of the entry just applied. If checkpoint is set, a checksum of v becomes due.
func (s *sums) commit(v *View, checkpoint bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.entry {
		count(s.since, w.old, -1)
		count(s.since, w.now, 1)
	}
	clear(s.entry) // the rows must not stay in memory
	s.entry = s.entry[:0]
	if !checkpoint {
		return
	}
	if s.unhashed == nil {
		s.unhashed, s.since = s.since, map[any]int{}
	} else {
		for row, n := range s.since {
			count(s.unhashed, row, n)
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

// SumDue returns a channel that receives a value when Sum has work to do.
func (s *Store) SumDue() <-chan struct{} { return s.sums.due }

// Sum returns the checksum at the latest checkpoint, or false if there has been none since the last call. It is slow,
// and not safe for concurrent use.
func (s *Store) Sum() (Sum, bool) {
	m := s.sums
	m.mu.Lock()
	base, rows, at := m.base, m.unhashed, m.at
	m.base, m.unhashed, m.at = nil, nil, nil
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

// lanes is an order-independent sum of row hashes.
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
		panic(err) // decoded data always encodes
	}
	return data
}

// trackInSums returns a table.onChange hook that records each change in s, and then calls next if that is set.
func trackInSums[V comparable](s *sums, next func(old, now V)) func(old, now V) {
	boxed := func(v V) any {
		var none V
		if v == none {
			return nil
		}
		return v
	}
	return func(old, now V) {
		s.entry = append(s.entry, rowChange{boxed(old), boxed(now)})
		if next != nil {
			next(old, now)
		}
	}
}
