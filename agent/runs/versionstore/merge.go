package versionstore

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"
)

// Merge combines versions as if their writers had run one after another, in the given order. For each path,
// the change of the last writer wins, except that a weakDeletion loses to any other change. A path that none of them has
// changed comes from the last version that has it.
// If the result equals one of the versions, it has that version's ID. Equal merges have the same ID on every host.
func (s Store) Merge(ctx context.Context, ids, writers []string) (Version, error) {
	out, err := s.create()
	if err != nil {
		return Version{}, err
	}
	defer out.discard()
	m := merger{ranks: ranksOf(writers), revived: map[string]uint64{}}
	// A directory precedes its contents, so a first pass finds the directories that a later writer needs again.
	err = s.zip(ctx, ids, func(candidates []entry) error {
		m.choose(candidates)
		return nil
	})
	if err != nil {
		return Version{}, err
	}
	m.removed = nil
	sum := sha256.New()
	fmt.Fprint(sum, ids)
	differs := make([]bool, len(ids))
	err = s.zip(ctx, ids, func(candidates []entry) error {
		e := m.choose(candidates)
		for i := range candidates {
			same := e.matches(&candidates[i]) && m.priority(&e) == m.priority(&candidates[i])
			differs[i] = differs[i] || !same
		}
		if e.isDeleted() && m.ranks[e.writer] == 0 {
			return nil
		}
		sum.Write(binary.LittleEndian.AppendUint64([]byte(e.path), e.writer))
		return out.add(&e)
	})
	if err != nil {
		return Version{}, err
	}
	for i, id := range slices.Backward(ids) {
		if !differs[i] {
			return out.version(id), nil
		}
	}
	return s.publish(out, nil, hex.EncodeToString(sum.Sum(nil)[:12]))
}

// zip calls visit for each path of any version, with the entry of each version.
func (s Store) zip(ctx context.Context, ids []string, visit func([]entry) error) (err error) {
	var cursors []*cursor
	for _, id := range ids {
		c := s.read(id)
		defer c.close()
		cursors = append(cursors, c)
	}
	entries := make([]entry, len(ids))
	for err == nil && ctx.Err() == nil {
		var first *cursor
		for _, c := range cursors {
			if c.ok && (first == nil || c.before(first.at.path)) {
				first = c
			}
		}
		if first == nil {
			break
		}
		path := first.at.path
		for i, c := range cursors {
			entries[i] = c.seek(path)
		}
		err = visit(entries)
	}
	for _, c := range cursors {
		err = errors.Join(err, c.err)
	}
	return errors.Join(err, context.Cause(ctx))
}

type merger struct {
	ranks map[uint64]int
	// removed has the winners above the current path that delete or replace a directory, outermost first.
	removed []entry
	// revived has those paths below which a later writer has put something, with that writer's stamp.
	revived map[string]uint64
}

// priority is lowest for what no writer has changed, followed by weak deletions, and then by all other changes.
func (m *merger) priority(e *entry) int {
	rank := m.ranks[e.writer]
	if rank == 0 || e.isWeakDeletion() {
		return rank
	}
	return len(m.ranks) + rank
}

// choose returns the entry of the result for one path.
func (m *merger) choose(candidates []entry) entry {
	winner := entry{path: candidates[0].path}
	var dir entry
	for _, e := range candidates {
		absent := e.isDeleted() && m.ranks[e.writer] == 0
		superseded := e.hasReturned() && winner.hasReturned() && e.modified < winner.modified // by a later step of the earlier run
		if !absent && !superseded && m.priority(&e) >= m.priority(&winner) {
			winner = e
		}
		if e.isDir() {
			dir = e
		}
	}
	m.removed = slices.DeleteFunc(m.removed, func(above entry) bool { return !strings.HasPrefix(winner.path, above.prefix()) })
	for _, above := range m.removed {
		if m.priority(&above) >= m.priority(&winner) {
			winner = above.deletion(winner.path)
		}
	}
	if !winner.isDeleted() {
		for _, above := range m.removed {
			m.revived[above.path] = winner.writer
		}
	}
	if winner.isDir() || !dir.isDir() {
		return winner
	}
	m.removed = append(m.removed, winner)
	writer, revived := m.revived[winner.path]
	if !revived {
		return winner
	}
	dir.writer = writer
	return dir
}

// CopyFrom adds a version of another store, under the same ID. It copies no file that is equal in the stored
// version like, which may be Empty.
func (s Store) CopyFrom(ctx context.Context, other Store, id, like string) (Version, error) {
	similar := s.read(like)
	defer similar.close()
	out, err := s.create()
	if err != nil {
		return Version{}, err
	}
	defer out.discard()
	pack, err := s.createPack()
	if err != nil {
		return Version{}, err
	}
	defer pack.close()
	packs := other.readPacks()
	defer packs.close()
	linked := map[linkKey]content{}
	err = other.zip(ctx, []string{id}, func(entries []entry) error {
		e := &entries[0]
		copied, ok := linked[e.linkKey()]
		if !ok {
			copied = similar.seek(e.path).content
		}
		if !ok && !e.equals(copied) {
			err := packs.read(e, func(r io.Reader) (_ xxh3.Uint128, err error) {
				copied, err = pack.add(ctx, r, e.size, content{})
				return copied.sum, err
			})
			if err != nil {
				return err
			}
		}
		if e.group != 0 {
			linked[e.linkKey()] = copied
		}
		copied.mentions = e.mentions
		e.content = copied
		return out.add(e)
	})
	if err != nil {
		return Version{}, err
	}
	return s.publish(out, pack, id)
}
