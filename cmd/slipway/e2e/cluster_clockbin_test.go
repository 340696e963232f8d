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
	bin := clockBinary(t)
	return func(f *fleet) {
		f.bin = bin
		f.env = append(f.env, clockEnv(t, f.path("data"))...)
	}
}

// setClock makes the fleet's wall clock that much later than the host's, at once.
func (f *fleet) setClock(ahead time.Duration) {
	f.t.Helper()
	setClockFile(f.t, f.path("data"), ahead)
}

func clockBinary(t testing.TB) string {
	t.Helper()
	bin := os.Getenv("SLIPWAY_CLOCK_BIN")
	if bin == "" {
		t.Fatal("SLIPWAY_CLOCK_BIN must name the output of .ci/install/clock-binary; run make chaos")
	}
	return bin
}

// clockEnv returns the environment of a process with a data directory whose clock setClockFile sets.
func clockEnv(t testing.TB, dir string) []string {
	t.Helper()
	_, err := os.Stat(dir + ".clock")
	if err != nil {
		setClockFile(t, dir, 0)
	}
	return []string{"SLIPWAY_TEST_CLOCK=" + dir + ".clock"}
}

func setClockFile(t testing.TB, dir string, ahead time.Duration) {
	t.Helper()
	file, err := os.OpenFile(dir+".clock", os.O_WRONLY|os.O_CREATE, 0o600)
	if err == nil {
		_, err = file.WriteAt(endian.NativeEndian.AppendUint64(nil, uint64(ahead/time.Second)), 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := file.Close(); err != nil {
		t.Fatal(err)
	}
}
