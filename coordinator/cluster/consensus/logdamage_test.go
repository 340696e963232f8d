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
)

// writeEntries stores batches of one entry, and returns the first segment's path.
func writeEntries(t *testing.T, cfg Config, count uint64) string {
	t.Helper()
	d, err := cfg.openDisk()
	if err != nil {
		t.Fatal(err)
	}
	for i := range count {
		err = errors.Join(err, d.wal.StoreLog(&raft.Log{Index: i + 1, Data: fmt.Appendf(nil, "entry%-600d", i+1)}))
	}
	err = errors.Join(err, d.close())
	if err != nil {
		t.Fatal(err)
	}
	segments, _ := filepath.Glob(filepath.Join(cfg.Dir, "wal", "*.wal"))
	return segments[0]
}

func TestDamagedLog(t *testing.T) {
	t.Parallel()
	keep := func(data []byte, _ int) []byte { return data }
	truncate := func(data []byte, at int) []byte { return data[:at] }
	zero := func(from, to int) func([]byte, int) []byte {
		return func(data []byte, at int) []byte {
			clear(data[at+from : at+to])
			return data
		}
	}
	for name, c := range map[string]struct {
		entries uint64
		target  string
		change  func(data []byte, at int) []byte
		refused bool
	}{
		"several intact segments":            {entries: 30, change: keep},
		"an empty log":                       {change: keep},
		"a torn last batch":                  {entries: 5, target: "entry5", change: zero(0, 512)},
		"a last batch without its end":       {entries: 5, target: "entry5", change: zero(100, 1000)},
		"a changed byte":                     {entries: 5, target: "entry2", change: zero(0, 1), refused: true},
		"a changed byte in a sealed segment": {entries: 30, target: "entry2", change: zero(0, 1), refused: true},
		"a lost sector":                      {entries: 5, target: "entry2", change: zero(-256, 256), refused: true},
		"a truncated file":                   {entries: 5, target: "entry2", change: truncate, refused: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg := Config{Dir: t.TempDir(), SnapshotEntries: 4, Log: logger(t)}
			path := writeEntries(t, cfg, c.entries)
			data, err := os.ReadFile(path)
			if err == nil {
				err = os.WriteFile(path, c.change(data, bytes.Index(data, []byte(c.target))), 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
			d, err := cfg.openDisk()
			if err == nil {
				err = d.close()
			}
			if (err != nil) != c.refused || (c.refused && !strings.Contains(err.Error(), "is damaged")) {
				t.Errorf("got %v, want refused: %t", err, c.refused)
			}
		})
	}
}

func FuzzFindDamage(f *testing.F) {
	f.Add(append(make([]byte, segmentHeaderBytes), "\x01\x00\x00\x00\x05\x00\x00\x00entry\x00\x00\x00\x03\x00\x00\x00crc."...))
	f.Fuzz(func(t *testing.T, data []byte) {
		offset, _ := findDamage(data, segmentBytes)
		_, damaged := findDamage(data[:offset], segmentBytes)
		if damaged {
			t.Errorf("the intact part of %q counts as damaged", data)
		}
	})
}
