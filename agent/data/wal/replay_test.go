package wal

import (
	"archive/tar"
	"bytes"
	"encoding/binary"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/service"
)

func chunkOf(start, end uint64, afterSecond, untilSecond int64) []byte {
	chunk, _ := binary.Append(nil, binary.BigEndian, header{chunkVersion, start, afterSecond * 1e6, untilSecond * 1e6})
	return append(chunk, make([]byte, end-start)...)
}

func replay(target time.Time, chunks ...[]byte) (uint64, error) {
	recorded := &service.WALArchive{Timeline: 1, SegmentSize: 64, Start: 100, End: 300, Until: time.Unix(30, 0)}
	d := Directory{Out: tar.NewWriter(io.Discard), owner: &tar.Header{}}
	return d.AddWAL(recorded, func(yield func([]byte, error) bool) {
		for _, chunk := range chunks {
			if !yield(chunk, nil) {
				return
			}
		}
	}, target)
}

func TestReplay(t *testing.T) {
	first, second, third := chunkOf(100, 200, 0, 10), chunkOf(200, 300, 18, 20), chunkOf(300, 400, 38, 40)
	for name, c := range map[string]struct {
		chunks  [][]byte
		target  time.Time
		end     uint64
		problem string
	}{
		"more than recorded":      {chunks: [][]byte{first, second, third}, end: 400},
		"uploaded twice":          {chunks: [][]byte{first, second, chunkOf(200, 250, 18, 19), third}, end: 400},
		"target between chunks":   {chunks: [][]byte{first, second, third}, target: time.Unix(15, 0), end: 200},
		"idle before the target":  {chunks: [][]byte{first, second}, target: time.Unix(29, 0), end: 300},
		"target after the record": {chunks: [][]byte{first, second, third}, target: time.Unix(39, 0), end: 400},
		"target after the end":    {chunks: [][]byte{first, second}, target: time.Unix(31, 0), problem: "ends at 1970-01-01T00:00:30Z"},
		"first chunk missing":     {chunks: [][]byte{second}, problem: "lacks the WAL at 0/64"},
		"middle chunk missing":    {chunks: [][]byte{first, third}, target: time.Unix(25, 0), problem: "lacks the WAL at 0/C8"},
		"last chunk missing":      {chunks: [][]byte{first}, problem: "lacks the WAL at 0/C8"},
	} {
		t.Run(name, func(t *testing.T) {
			end, err := replay(c.target, c.chunks...)
			if end != c.end || (err != nil && !strings.Contains(err.Error(), c.problem)) {
				t.Errorf("got %d and %v, want %d and %q", end, err, c.end, c.problem)
			}
		})
	}
}

func FuzzChunk(f *testing.F) {
	f.Add(chunkOf(100, 300, 0, 10))
	f.Add(settingsChunk(100, 1, "postgresql.conf", "port = 5432"))
	f.Fuzz(func(t *testing.T, chunk []byte) {
		if end, err := replay(time.Time{}, chunk); err == nil && end > 100+uint64(len(chunk)) {
			t.Errorf("%d bytes end at %d", len(chunk), end)
		}
	})
}

func TestNoSegmentLacksItsHeader(t *testing.T) {
	var base, result bytes.Buffer
	_ = tar.NewWriter(&base).WriteHeader(&tar.Header{Name: "./pg_wal/000000010000000000000002"})
	d := Directory{Out: tar.NewWriter(&result)}
	if err := d.AddBase(&base); err != nil {
		t.Fatal(err)
	}
	chunks := func(yield func([]byte, error) bool) { yield(chunkOf(100, 200, 0, 1), nil) }
	if _, err := d.AddWAL(&service.WALArchive{Timeline: 1, SegmentSize: 64, Start: 100}, chunks, time.Time{}); err != nil {
		t.Fatal(err)
	}
	for segment, want := range map[string]bool{"000000010000000000000001": false, "000000010000000000000003": true} {
		if strings.Contains(result.String(), segment) != want {
			t.Errorf("segment %s: written is not %t", segment, want)
		}
	}
}
