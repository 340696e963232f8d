package objectstore_test

import (
	"bytes"
	"io"
	"runtime"
	"testing"

	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/s3dev/s3devtest"
)

// What goes in one request takes little more memory than it has: a log is many
// such objects. The embedded server's share is in the figure.
func TestPutTakesLittleMemory(t *testing.T) {
	s := open(t, s3devtest.Start(t))
	for name, size := range map[string]int{"small": 1000, "a chunk": 8 << 20} {
		data := make([]byte, size)
		put := func(r io.Reader) uint64 {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			if _, err := s.Put(t.Context(), "k", r, int64(size), objectstore.PutOptions{}); err != nil {
				t.Fatal(err)
			}
			runtime.ReadMemStats(&after)
			return after.TotalAlloc - before.TotalAlloc
		}
		put(bytes.NewReader(data)) // pools and connections
		most := uint64(4 << 20)
		if took := put(bytes.NewReader(data)); took > most {
			t.Errorf("%s: %d KiB for %d bytes in memory", name, took>>10, size)
		}
		if took := put(struct{ io.Reader }{bytes.NewReader(data)}); took > most+uint64(size) {
			t.Errorf("%s: %d KiB for %d bytes of a stream", name, took>>10, size)
		}
	}
}
