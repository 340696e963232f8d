package logs

import (
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// cachedAfterReading reads a log of equal chunks, and returns the memory that the cache then retains.
func cachedAfterReading(t *testing.T, chunks, recordsPerChunk int, indexed bool) int {
	t.Helper()
	b := newBed(t, 0)
	record := logpath.Record{Time: time.Unix(1, 0), Stream: logpath.Stdout, Data: []byte("a short line")}
	for range chunks {
		for range recordsPerChunk {
			b.all = append(b.all, record)
		}
		b.ship(recordsPerChunk, indexed)
	}
	b.over.Store(true)
	var page Page
	for !page.End {
		page = b.read(Query{From: page.Next, Limit: 1000})
	}
	if page.Next != int64(len(b.all)) {
		t.Fatalf("read %d records, want %d", page.Next, len(b.all))
	}
	retained, counted := 0, 0
	for n := range chunks + 1 {
		c, ok := b.reader.chunks.Get(b.log.Path.Chunk(n))
		if ok {
			retained += cap(c.text)
			counted += c.size()
		}
	}
	if counted < retained {
		t.Errorf("the cache counts %d bytes, but retains %d", counted, retained)
	}
	return retained
}

func TestShortChunksDoNotRetainTheirReadBuffers(t *testing.T) {
	t.Parallel()
	const chunks = 30
	for _, indexed := range []bool{true, false} {
		retained := cachedAfterReading(t, chunks, 1, indexed)
		if retained == 0 || retained > chunks<<10 {
			t.Errorf("indexed %t: %d chunks of one line retain %d bytes", indexed, chunks, retained)
		}
	}
}

func TestLongLogOfSmallChunksDoesNotFillTheCache(t *testing.T) {
	t.Parallel()
	const limit = 3 << 20
	if retained := cachedAfterReading(t, 30, 4000, true); retained > limit {
		t.Errorf("the cache retains %d bytes, want at most %d", retained, limit)
	}
}
