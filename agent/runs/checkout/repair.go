package checkout

import (
	"bytes"
	"context"
	"crypto/sha1"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
)

// A damaged mirror is emptied and fetched again. Deleting only the damaged pack would leave
// commits without their files, which git then takes for complete.

// verifiedFile, in a mirror, lists the pack files whose checksums were right, with size and time.
const verifiedFile = "slipway-verified"

// damageSigns matches the errors of git that a damaged repository can cause.
var damageSigns = lazyregexp.New(`(?i)corrupt|packfile|packed object|packed-refs|inflate|bad (object|tree|config)|invalid object|` +
	`unable to read|missing (blob|tree|commit)|not a git repository|necessary objects|not a tree|unresolved delta`)

// packsIntact verifies the checksums of a mirror's packs and their indexes. Without all, it skips
// the files that it has verified before. The caller holds the mirror's lock.
func packsIntact(ctx context.Context, mirror string, origin *remote, all bool) bool {
	record := filepath.Join(mirror, verifiedFile)
	before, _ := os.ReadFile(record) // without it, everything is verified
	known := strings.Split(string(before), "\n")
	packs := filepath.Join(mirror, "objects", "pack")
	entries, _ := os.ReadDir(packs) // git reports an unreadable directory
	var verified strings.Builder
	for _, entry := range entries {
		summed := slices.Contains([]string{".pack", ".idx", ".rev"}, filepath.Ext(entry.Name()))
		info, err := entry.Info()
		if err != nil || !summed || !strings.HasPrefix(entry.Name(), "pack-") {
			continue
		}
		line := fmt.Sprint(entry.Name(), " ", info.Size(), " ", info.ModTime().UnixNano())
		if all || !slices.Contains(known, line) {
			err = verifyChecksum(ctx, filepath.Join(packs, entry.Name()), info.Size(), origin.newHash())
		}
		if errors.Is(err, errChecksum) || errors.Is(err, syscall.EIO) {
			return false
		}
		if err == nil { // else tidy has just replaced it, or ctx has ended
			verified.WriteString(line + "\n")
		}
	}
	if verified.String() != string(before) {
		_ = atomicfile.WriteUnsynced(record, []byte(verified.String()), 0o644) // or they are verified again
	}
	return true
}

func (r *remote) newHash() hash.Hash {
	if r.sha256 {
		return sha256.New()
	}
	return sha1.New()
}

var errChecksum = errors.New("wrong checksum")

// verifyChecksum checks a file that ends with the hash of its content.
func verifyChecksum(ctx context.Context, path string, size int64, sum hash.Hash) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	defer context.AfterFunc(ctx, func() { _ = f.Close() })()
	_, err = io.Copy(sum, io.LimitReader(f, size-int64(sum.Size())))
	if err != nil {
		return err
	}
	trailer, err := io.ReadAll(f)
	if err == nil && !bytes.Equal(trailer, sum.Sum(nil)) {
		return errChecksum
	}
	return err
}

// discard makes the next fetch start with an empty mirror. The caller holds the mirror's lock.
func (m *Manager) discard(mirror string, logLine func(string)) error {
	m.cfg.Log.Warn("a git mirror is damaged, and is fetched again; check this host's disk", "mirror", mirror)
	logLine("warning: this host's mirror of the repository is damaged, and is fetched again")
	err := os.Remove(filepath.Join(mirror, "HEAD"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// discardIfDamaged examines a mirror after git has failed in it.
func (m *Manager) discardIfDamaged(ctx context.Context, req Request, origin *remote, logLine func(string)) error {
	mirror := m.mirrorDir(req.Tenant, origin)
	unlock, err := m.lock(ctx, mirror, req.Attempt)
	if err != nil {
		return err
	}
	defer unlock()
	intact := packsIntact(ctx, mirror, origin, true) &&
		m.git(ctx, mirror, "--git-dir=.", "fsck", "--connectivity-only", "--no-dangling", "--no-progress") == nil
	if intact || ctx.Err() != nil {
		return ctx.Err()
	}
	return m.discard(mirror, logLine)
}

// install moves a new repository to the mirror's place. An existing directory stays, because
// running steps have it mounted. HEAD comes last: without it, the next fetch starts again.
func (m *Manager) install(fresh, mirror string) error {
	old, err := os.ReadDir(mirror)
	if errors.Is(err, fs.ErrNotExist) {
		return os.Rename(fresh, mirror)
	}
	for _, entry := range old {
		err = errors.Join(err, m.cfg.RemoveAll(filepath.Join(mirror, entry.Name())))
	}
	entries, readErr := os.ReadDir(fresh)
	err = errors.Join(err, readErr)
	for _, entry := range entries {
		if err == nil && entry.Name() != "HEAD" {
			err = os.Rename(filepath.Join(fresh, entry.Name()), filepath.Join(mirror, entry.Name()))
		}
	}
	if err != nil {
		return err
	}
	return errors.Join(os.Rename(filepath.Join(fresh, "HEAD"), filepath.Join(mirror, "HEAD")), os.Remove(fresh))
}
