package consensus

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
)

// Partial snapshots from a crash or a full disk are removed, because they would keep the disk full.
func TestHalfSnapshotsAreSwept(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	half, whole := filepath.Join(dir, "snapshots", "2-100-1.tmp"), filepath.Join(dir, "snapshots", "2-90-1")
	for _, d := range []string{half, whole} {
		if err := errors.Join(os.MkdirAll(d, 0o700), os.WriteFile(filepath.Join(d, "state.bin"), []byte("x"), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(dir, "restore-1"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	d, err := openDisk(dir, logger(t))
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := d.close(); err != nil {
			t.Error(err)
		}
	}()
	there := func(path string) bool { _, err := os.Stat(path); return err == nil }
	if there(half) || there(filepath.Join(dir, "restore-1")) || !there(whole) {
		t.Error("a start leaves what is half written, or takes what is whole")
	}

	_, inmem := raft.NewInmemTransport("")
	sink, err := d.snaps.Create(1, 10, 1, raft.Configuration{}, 1, inmem)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "snapshots", sink.ID()+partialSuffix)
	if !there(path) {
		t.Fatalf("a snapshot is not written in %s", path)
	}
	sink.(*cleanupSink).SnapshotSink = full{sink}
	if err := sink.Cancel(); !errors.Is(err, errFull) {
		t.Errorf("Cancel = %v", err)
	}
	if there(path) {
		t.Error("a snapshot that the disk has no room for stays there")
	}
}

var errFull = errors.New("no space left on device")

// full is a snapshot whose last bytes cannot be written.
type full struct{ raft.SnapshotSink }

func (full) Cancel() error { return errFull }
