package state

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/slipway-ci/slipway/shared/ci"
)

// releasedLogs has one file for each release, with logs and what that release made of each entry, as compressed CBOR.
// That of 0.8.0 has logs at all levels up to its own. SLIPWAY_RELEASE=VERSION adds a file.
const releasedLogs = "testdata/released-logs"

// recordedLog is the log of one cluster.
type recordedLog struct {
	Name     string
	Snapshot []byte // that the log follows, if any
	Entries  [][]byte
	Effects  []entryEffect // one for each entry
	Hash     [32]byte      // of the final state
}

// entryEffect is what members must agree on after an entry.
type entryEffect struct {
	_        struct{} `cbor:",toarray"`
	Commands []commandResult
	// Tables has a digest of each table that the entry has changed.
	Tables map[string]uint16
}

type commandResult struct {
	_      struct{} `cbor:",toarray"`
	Op     string
	Needs  int
	Result string // accepted, or the kind of the error, whose text may change
}

const accepted = "accepted"

// TestReplayMatchesRelease applies the release's logs, and compares the state with the release's after each entry.
// A difference would make the members of a mixed cluster diverge. The changed behavior needs a check for the next level.
func TestReplayMatchesRelease(t *testing.T) {
	if recordsRelease() {
		writeReleasedLogs(t, generateLogs(t))
	}
	t.Parallel()
	for _, log := range readReleasedLogs(t) {
		t.Run(log.Name, func(t *testing.T) {
			err := log.verify()
			if err != nil {
				t.Error(err)
			}
		})
	}
}

func TestReplayCoversRelease(t *testing.T) {
	t.Parallel()
	acceptedOps := map[string]bool{}
	for _, log := range readReleasedLogs(t) {
		for _, effect := range log.Effects {
			for _, c := range effect.Commands {
				acceptedOps[c.Op] = acceptedOps[c.Op] || c.Result == accepted
			}
		}
	}
	text, err := os.ReadFile(releasedOps)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		name, _, _ := strings.Cut(line, " ")
		if !acceptedOps[name] {
			t.Errorf("%s has no accepted command of the released op %s", releasedLogs, name)
		}
	}
}

func TestReplayNamesTheDifference(t *testing.T) {
	t.Parallel()
	tenant := func(id ci.TenantID, maxQueued int) Op {
		return &CreateTenant{Tenant: ci.Tenant{ID: id, MaxQueued: maxQueued}, New: true}
	}
	for _, c := range []struct {
		name string
		op   Op
		want string
	}{
		{"another row", tenant("bank", 2), "entry 2 (tenant.create): these tables differ from the release's: tenant"},
		{"another result", tenant("", 1), "entry 2 (tenant.create): the result is invalid, and the release's was accepted"},
	} {
		t.Run(c.name, func(t *testing.T) {
			g := newLogGenerator(t, c.name, 0)
			for _, id := range []ci.TenantID{"shop", "bank"} {
				if err := g.append(Command{Op: tenant(id, 1)}); err != nil {
					t.Fatal(err)
				}
			}
			log := g.record()
			log.Entries[1] = g.encode(Command{Op: c.op})
			err := log.verify()
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}

// verify returns the first difference from the recording.
func (l *recordedLog) verify() error {
	r, err := newReplay(l.Snapshot)
	if err != nil {
		return err
	}
	for i, data := range l.Entries {
		level := r.store.View().Level()
		got, err := r.apply(data)
		if err == nil {
			err = got.compare(l.Effects[i])
		}
		if err != nil {
			var ops []string
			for _, c := range l.Effects[i].Commands {
				ops = append(ops, c.Op)
			}
			return fmt.Errorf("at level %d, entry %d (%s): %w", level, i+1, strings.Join(ops, ", "), err)
		}
	}
	if r.store.Hash() != l.Hash {
		return fmt.Errorf("the hash after all %d entries differs: a row was edited in place, or the order of tables has changed", len(l.Entries))
	}
	return nil
}

func (e entryEffect) compare(released entryEffect) error {
	for i, got := range e.Commands {
		want := released.Commands[i]
		if got.Result != want.Result {
			return fmt.Errorf("the result is %s, and the release's was %s (command %d)", got.Result, want.Result, i+1)
		}
		if max(got.Needs, BaseLevel) != max(want.Needs, BaseLevel) {
			return fmt.Errorf("command %d needs level %d, and needed %d in the release", i+1, got.Needs, want.Needs)
		}
	}
	differing := map[string]struct{}{}
	for _, tables := range []map[string]uint16{e.Tables, released.Tables} {
		for name := range tables {
			digest, changed := e.Tables[name]
			releasedDigest, releasedChanged := released.Tables[name]
			if digest != releasedDigest || changed != releasedChanged {
				differing[name] = struct{}{}
			}
		}
	}
	if len(differing) > 0 {
		return fmt.Errorf("these tables differ from the release's: %s", strings.Join(sorted(differing), ", "))
	}
	return nil
}

// replay applies entries, and keeps a digest of each table. An empty table has the digest 0.
type replay struct {
	store   *Store
	digests map[string]uint16
	// rows caches the digests of rows, which never change.
	rows map[any]uint16
}

func newReplay(snapshot []byte) (*replay, error) {
	r := &replay{store: New(), digests: map[string]uint16{}, rows: map[any]uint16{}}
	if len(snapshot) == 0 {
		return r, nil
	}
	before := r.store.View()
	err := r.store.Restore(bytes.NewReader(snapshot))
	if err != nil {
		return nil, err
	}
	r.changesSince(before)
	return r, nil
}

func (r *replay) apply(data []byte) (entryEffect, error) {
	e, err := DecodeEntry(data)
	if err != nil {
		return entryEffect{}, err
	}
	var effect entryEffect
	for _, c := range e.Commands {
		effect.Commands = append(effect.Commands, commandResult{Op: c.Op.Name(), Needs: Needs(c.Op), Result: accepted})
	}
	before := r.store.View()
	for i, err := range r.store.Apply(before.Index()+1, e) {
		if err != nil {
			effect.Commands[i].Result = fmt.Sprint(ci.KindOf(err))
		}
	}
	effect.Tables = r.changesSince(before)
	return effect, r.store.Unreadable()
}

// changesSince updates the digests, and returns those that have changed.
func (r *replay) changesSince(before *View) map[string]uint16 {
	t := &r.store.View().t
	meta := t.meta
	meta.Index = 0 // it changes with each entry, as does the stamp
	meta.Stamp = Stamp{}
	now := map[string]uint16{"meta": digestOf(meta), "level": digestOf(t.level), "keys": digestOf(t.clusterKeys)}
	now["events"] = digestOf(t.events.gone)
	now["event"] = r.digests["event"]
	t.events.from(t.meta.Index, func(b *eventBatch) bool {
		now["event"] += digestOf(b)
		return true
	})
	for _, table := range changedTables(&before.t, t) {
		var sum uint16
		table.write(t, func(_ string, row any) bool {
			digest, known := r.rows[row]
			if !known {
				digest = digestOf(row)
				r.rows[row] = digest
			}
			sum += digest
			return true
		})
		now[table.snapshotName()] = sum
	}
	maps.DeleteFunc(now, func(name string, digest uint16) bool { return r.digests[name] == digest })
	maps.Copy(r.digests, now)
	return now
}

// digestOf is short, because digests do not compress. It misses one difference in 65,536, which the final hash can still find.
func digestOf(row any) uint16 {
	hash := sha256.Sum256(encoded(row))
	return binary.BigEndian.Uint16(hash[:])
}

func (s *tableSpec[K, V]) shared(a, b *tables) bool { return *s.field(a) == *s.field(b) }

// changedTables returns the stored tables that two views do not share.
func changedTables(a, b *tables) []registeredTable {
	return slices.DeleteFunc(slices.Clone(tableSpecs), func(r registeredTable) bool {
		return r.snapshotName() == "" || r.(interface{ shared(a, b *tables) bool }).shared(a, b)
	})
}

func writeReleasedLogs(t *testing.T, logs []*recordedLog) {
	t.Helper()
	z, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedBestCompression), zstd.WithEncoderConcurrency(1))
	if err != nil {
		t.Fatal(err)
	}
	err = os.WriteFile(filepath.Join(releasedLogs, os.Getenv("SLIPWAY_RELEASE")+".zst"), z.EncodeAll(encoded(logs), nil), 0o644)
	if err != nil {
		t.Fatal(err)
	}
}

func readReleasedLogs(t *testing.T) (logs []*recordedLog) {
	t.Helper()
	files, err := os.ReadDir(releasedLogs)
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		logs = append(logs, readLogFile(t, filepath.Join(releasedLogs, file.Name()))...)
	}
	return logs
}

func readLogFile(t *testing.T, name string) (logs []*recordedLog) {
	t.Helper()
	packed, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	z, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))
	if err != nil {
		t.Fatal(err)
	}
	defer z.Close()
	data, err := z.DecodeAll(packed, nil)
	if err != nil {
		t.Fatal(err)
	}
	err = decMode.Unmarshal(data, &logs)
	if err != nil {
		t.Fatal(err)
	}
	return logs
}
