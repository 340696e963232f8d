// Package versionstore stores immutable versions of a directory, and brings working copies to them.
//
// A version is a manifest: a sorted list of entries, whose file contents are ranges of shared packs. A commit
// writes one manifest and at most one pack, with the contents that changed. Beside each working copy is an
// index, which lets an operation skip the files whose inodes have not changed. Losing it only costs time.
//
// All operations stream, and need no privileges. They can run concurrently, but not on the same working copy.
// The caller decides which versions exist; see Store.Prune.
package versionstore

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

// Empty is the ID of the version without files. Every store has it.
const Empty = caches.EmptyVersion

// ErrDamaged means that stored data is missing or does not match its checksum.
var ErrDamaged = errors.New("the stored files are damaged")

// Store is a directory of manifests and packs. It is created when first needed.
type Store struct{ Dir string }

// Version describes a stored version.
type Version struct {
	ID      string
	Entries int
	Bytes   int64 // of its files, with hard links counted once
	// Workspaces are those of any Change whose paths occur in its files and links, oldest first.
	Workspaces []string `json:",omitempty"`
}

const (
	manifestSuffix = ".manifest"
	packSuffix     = ".pack"
	// IndexSuffix, after the path of a working copy, names its index.
	IndexSuffix = ".index"
)

var validID = lazyregexp.New(`^[0-9a-f]{24}$`)

func newID() string {
	var id [12]byte
	_, _ = rand.Read(id[:]) // never fails
	return hex.EncodeToString(id[:])
}

func (s Store) manifestPath(id string) string { return filepath.Join(s.Dir, id+manifestSuffix) }

func (s Store) packPath(pack uint64) string {
	return filepath.Join(s.Dir, fmt.Sprintf("%016x%s", pack, packSuffix))
}

// read returns a cursor at the root of a version. The cursor reports any error.
func (s Store) read(id string) *cursor {
	if id == Empty {
		only := make(chan entry, 1)
		only <- emptyRoot()
		close(only)
		return receive(only)
	}
	return openManifest(s.manifestPath(id))
}

// create starts the manifest of a new version.
func (s Store) create() (*manifestWriter, error) {
	err := os.MkdirAll(s.Dir, 0o700)
	if err != nil {
		return nil, err
	}
	return createManifest(filepath.Join(s.Dir, newID()+".new"))
}

// publish turns a complete manifest into a version, and keeps its pack, which may be nil. If the store has
// that version already, it stays as it is.
func (s Store) publish(w *manifestWriter, pack *packWriter, id string) (Version, error) {
	if !validID.MatchString(id) {
		return Version{}, fmt.Errorf("invalid version %q", id)
	}
	err := w.finish()
	if err != nil {
		return Version{}, err
	}
	err = os.Link(w.file.Name(), s.manifestPath(id))
	if errors.Is(err, fs.ErrExist) {
		return w.version(id), nil
	}
	if pack != nil {
		pack.keep = err == nil
	}
	return w.version(id), err
}
