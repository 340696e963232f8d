//go:build e2e && chaos

package e2e

import (
	endian "encoding/binary"
	"os"
	"testing"
	"time"
)

// withClock makes a fleet one whose wall clock setClock sets.
func withClock(t testing.TB) option {
	t.Helper()
	bin := os.Getenv("SLIPWAY_CLOCK_BIN")
	if bin == "" {
		t.Fatal("SLIPWAY_CLOCK_BIN must name the output of .ci/clock-binary; run make chaos")
	}
	return func(f *fleet) {
		f.bin = bin
		if err := os.WriteFile(f.path("clock"), make([]byte, 8), 0o600); err != nil {
			t.Fatal(err)
		}
		f.env = append(f.env, "SLIPWAY_TEST_CLOCK="+f.path("clock"))
	}
}

// setClock makes the fleet's wall clock that much later than the host's, at once.
func (f *fleet) setClock(ahead time.Duration) {
	f.t.Helper()
	file, err := os.OpenFile(f.path("clock"), os.O_WRONLY, 0)
	if err == nil {
		_, err = file.WriteAt(endian.NativeEndian.AppendUint64(nil, uint64(ahead/time.Second)), 0)
	}
	if err != nil {
		f.t.Fatal(err)
	}
	if err := file.Close(); err != nil {
		f.t.Fatal(err)
	}
}
