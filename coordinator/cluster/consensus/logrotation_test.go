package consensus

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/types"
)

var errStoppedRotation = errors.New("stopped before the metadata was written")

// frozenMetadata leaves a log's metadata as a crash or a full disk does.
type frozenMetadata struct{ metadb.BoltMetaDB }

func (*frozenMetadata) CommitState(types.PersistentState) error { return errStoppedRotation }

// paddedEntry returns an entry like those of writeEntries.
func paddedEntry(index uint64, padding int) *raft.Log {
	return &raft.Log{Index: index, Data: fmt.Appendf(nil, "entry%-*d", padding, index)}
}

// interruptRotation stores entries, calls seal without its change to the metadata, and returns the sealed segment's path.
func interruptRotation(t *testing.T, cfg Config, entries uint64, seal func(*wal.WAL) error) string {
	t.Helper()
	dir := filepath.Dir(writeEntries(t, cfg, entries))
	log, err := wal.Open(dir, wal.WithMetaStore(&frozenMetadata{}), wal.WithLogger(newRaftLog(cfg.Log, "wal")))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	err = seal(log)
	if err != nil && !errors.Is(err, errStoppedRotation) {
		t.Fatal(err)
	}
	segments, _ := filepath.Glob(filepath.Join(dir, "*.wal"))
	return segments[len(segments)-1]
}

// verifyAndAppend opens a log that must have the entries up to last, and appends one more.
func verifyAndAppend(t *testing.T, cfg Config, last uint64) {
	t.Helper()
	d, err := cfg.openDisk()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = d.close() }()
	got, err := d.wal.LastIndex()
	if err != nil || got != last {
		t.Fatalf("last index = %d, %v; want %d", got, err, last)
	}
	for index := uint64(1); index <= last; index++ {
		var entry raft.Log
		err = d.wal.GetLog(index, &entry)
		if err != nil || !bytes.Equal(bytes.TrimSpace(entry.Data), paddedEntry(index, 0).Data) {
			t.Fatalf("entry %d = %.20q, %v", index, entry.Data, err)
		}
	}
	err = d.wal.StoreLog(paddedEntry(last+1, 3000))
	if err != nil {
		t.Fatalf("cannot append entry %d: %v", last+1, err)
	}
}

func TestInterruptedRotation(t *testing.T) {
	t.Parallel()
	fill := func(log *wal.WAL) error {
		last, err := log.LastIndex()
		if err != nil {
			return err
		}
		return log.StoreLog(paddedEntry(last+1, 10000))
	}
	dropSuffix := func(log *wal.WAL) error { return log.DeleteRange(4, 5) }
	keep := func(data []byte) []byte { return data }
	dropCommit := func(data []byte) []byte { return data[:len(data)-frameHeaderBytes] }
	corrupt := func(text string) func([]byte) []byte {
		return func(data []byte) []byte { return bytes.Replace(data, []byte(text), make([]byte, len(text)), 1) }
	}
	for name, c := range map[string]struct {
		entries uint64
		seal    func(*wal.WAL) error
		change  func([]byte) []byte
		last    uint64
		refused bool
	}{
		"a full first segment":       {entries: 5, seal: fill, change: keep, last: 6},
		"a full later segment":       {entries: 30, seal: fill, change: keep, last: 31},
		"a segment of one batch":     {seal: fill, change: keep, last: 1},
		"an unfinished truncation":   {entries: 5, seal: dropSuffix, change: keep, last: 5},
		"a torn last batch":          {entries: 5, seal: fill, change: corrupt("entry6"), last: 5},
		"a torn only batch":          {seal: fill, change: corrupt("entry1")},
		"a batch without its commit": {entries: 5, seal: fill, change: dropCommit, last: 5},
		"a damaged earlier batch":    {entries: 5, seal: fill, change: corrupt("entry2"), refused: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg := Config{Dir: t.TempDir(), SnapshotEntries: 4, Log: logger(t)}
			path := interruptRotation(t, cfg, c.entries, c.seal)
			data, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			data = c.change(data)
			err = os.WriteFile(path, data, 0o600)
			if err != nil {
				t.Fatal(err)
			}
			if !c.refused {
				for appended := range uint64(5) { // enough for another rotation
					verifyAndAppend(t, cfg, c.last+appended)
				}
				return
			}
			_, err = cfg.openDisk()
			if err == nil || !strings.Contains(err.Error(), "is damaged") {
				t.Errorf("error = %v, want a damaged log", err)
			}
			after, err := os.ReadFile(path)
			if err != nil || !bytes.Equal(after, data) {
				t.Errorf("the damaged segment has changed: %v", err)
			}
		})
	}
}
