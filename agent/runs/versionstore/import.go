package versionstore

import (
	"archive/tar"
	"cmp"
	"context"
	"crypto/hmac"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/agent/runs/filetimes"
)

// Archive describes an archive for Import.
type Archive struct {
	Body  io.Reader
	MAC   hash.Hash
	Limit int64 // on the size of its files
	// Like is a stored version. Files that are equal in it take no further space.
	Like string
	// Prefill is a working copy that receives the files during the download, or empty. It still needs a Checkout,
	// which then has little to do.
	Prefill string
	// ExactTimes also keeps the times that lie in this host's future.
	ExactTimes bool
}

// maxManifest limits what is read of a manifest before its signature.
const maxManifest = 2 << 30

var errSignature = errors.New("the archive's signature is invalid")

type importer struct {
	exactTimes bool

	in      *tar.Reader
	signer  *signer
	limit   int64
	like    *cursor
	pack    *packWriter
	draft   *manifestWriter // in which a hard link is a file with a target
	prefill chan<- entry
	last    entry
	linked  map[string]entry // the targets of hard links
}

// Import stores the version in an archive, if its signature is valid. It also returns the label from Export.
func (s Store) Import(ctx context.Context, a Archive) (_ Version, label string, _ error) {
	plain, err := zstd.NewReader(a.Body, zstd.WithDecoderConcurrency(4), zstd.WithDecoderLowmem(false), zstd.WithDecoderMaxWindow(zstdWindow))
	if err != nil {
		return Version{}, "", err
	}
	defer plain.Close()
	m := &importer{signer: newSigner(a.MAC), limit: a.Limit, like: s.read(a.Like), linked: map[string]entry{}, exactTimes: a.ExactTimes}
	defer m.like.close()
	m.in = tar.NewReader(io.TeeReader(plain, m.signer))
	m.draft, err = s.create()
	if err != nil {
		return Version{}, "", err
	}
	defer m.draft.discard()
	m.pack, err = s.createPack()
	if err != nil {
		return Version{}, "", err
	}
	defer m.pack.close()
	if a.Prefill != "" {
		stop := m.startPrefill(ctx, s, a.Prefill)
		defer stop()
	}
	err = m.readFiles(ctx)
	if err != nil {
		return Version{}, "", err
	}
	out, err := s.create()
	if err != nil {
		return Version{}, "", err
	}
	defer out.discard()
	id, label, err := m.readTrailer(out)
	if err != nil {
		return Version{}, "", err
	}
	version, err := s.publish(out, m.pack, id)
	return version, label, err
}

func (m *importer) startPrefill(ctx context.Context, s Store, workingCopy string) (stop func()) {
	entries := make(chan entry, 4096)
	m.prefill = entries
	var filling sync.WaitGroup
	filling.Go(func() {
		_ = s.checkout(ctx, receive(entries), workingCopy) // the caller's Checkout reports an error that persists
		for range entries {
		}
	})
	return func() {
		close(entries)
		filling.Wait()
	}
}

// readFiles reads up to the first signature, and verifies it.
func (m *importer) readFiles(ctx context.Context) error {
	err := m.add(emptyRoot())
	if err != nil {
		return err
	}
	for {
		h, err := m.in.Next()
		switch {
		case errors.Is(err, io.EOF):
			return errors.New("the archive has no signature")
		case err != nil:
			return err
		case h.Name == signatureName:
			return cmp.Or(m.verify(), m.draft.finish())
		}
		err = Version{Entries: m.draft.entries + 1, Bytes: max(h.Size, m.draft.bytes+h.Size)}.CheckSize(m.limit)
		if err != nil {
			return err
		}
		err = m.readEntry(ctx, h)
		if err != nil {
			return fmt.Errorf("%q: %w", h.Name, err)
		}
	}
}

func (m *importer) readEntry(ctx context.Context, h *tar.Header) (err error) {
	name, inData := strings.CutPrefix(h.Name, dataPrefix)
	if !inData || !m.mayFollow(name) {
		return errors.New("the path is outside the cache")
	}
	e := entry{path: name, mode: uint32(h.Mode & 0o7777), uid: uint32(h.Uid), gid: uint32(h.Gid), modified: m.timeOf(h)}
	switch h.Typeflag {
	case tar.TypeDir:
		e.mode |= unix.S_IFDIR
	case tar.TypeSymlink:
		e.mode = unix.S_IFLNK | 0o777
		e.target = h.Linkname
	case tar.TypeLink:
		e.mode = unix.S_IFREG
		e.target = strings.TrimPrefix(h.Linkname, dataPrefix)
		m.linked[e.target] = entry{}
	case tar.TypeReg:
		e.mode = unix.S_IFREG | e.mode&^setID
		e.content = m.like.seek(name).content
		if h.PAXRecords[sameRecord] == "" {
			e.content, err = m.pack.add(ctx, m.in, h.Size, e.content)
		}
	default:
		err = fmt.Errorf("entries of type %q are not supported", h.Typeflag)
	}
	if err != nil {
		return err
	}
	return m.add(e)
}

// timeOf replaces a time from a host whose clock is ahead, which would make stale output look newer than the workspace.
func (m *importer) timeOf(h *tar.Header) int64 {
	if h.ModTime.After(time.Now()) && !m.exactTimes {
		return filetimes.Next().UnixNano()
	}
	return h.ModTime.UnixNano()
}

// mayFollow reports whether a path is in order, and directly in a directory that the archive has listed.
func (m *importer) mayFollow(name string) bool {
	open := m.last.path
	if m.last.isDir() {
		open = m.last.prefix()
	}
	parent, base := path.Split(name)
	return filepath.IsLocal(base) && base != "." && strings.HasPrefix(open, parent) && comparePaths(m.last.path, name) < 0
}

func isHardLink(e *entry) bool { return e.isFile() && e.target != "" }

func (m *importer) add(e entry) error {
	m.last = e
	if m.prefill != nil && !isHardLink(&e) {
		m.prefill <- e
	}
	return m.draft.add(&e)
}

func (m *importer) verify() error {
	want := m.signer.sum()
	got := make([]byte, len(want))
	_, err := io.ReadFull(m.in, got)
	if err == nil && !hmac.Equal(got, want) {
		return errSignature
	}
	return err
}

// readTrailer writes the version's manifest. An archive without one gets the same ID on every host.
func (m *importer) readTrailer(out *manifestWriter) (id, label string, _ error) {
	h, err := m.in.Next()
	if errors.Is(err, io.EOF) {
		return hex.EncodeToString(m.signer.sum()[:12]), "", m.complete(out, &cursor{})
	}
	if err != nil {
		return "", "", err
	}
	err = m.complete(out, readManifest(io.LimitReader(m.in, maxManifest)))
	if err != nil {
		return "", "", err
	}
	_, err = m.in.Next()
	if err != nil {
		return "", "", err
	}
	return h.PAXRecords[idRecord], h.PAXRecords[labelRecord], m.verify()
}

// complete resolves the draft's hard links, and adds the root, the stamps and the deletions of the original manifest.
func (m *importer) complete(out *manifestWriter, original *cursor) (err error) {
	draft := openManifest(m.draft.file.Name())
	defer draft.close()
	for err == nil && (draft.ok || original.ok) {
		if !draft.ok || original.before(draft.at.path) {
			deleted := original.take()
			err = out.add(new(deleted.deletion(deleted.path)))
			continue
		}
		e := m.resolveLink(draft.take())
		if e.isDeleted() {
			return fmt.Errorf("%q is a hard link to no file", e.path)
		}
		source := original.seek(e.path)
		if source.isFile() && !e.equals(source.content) {
			return fmt.Errorf("%q does not have the content that the manifest lists", e.path)
		}
		e.writer = source.writer
		e.mentions = source.mentions
		if e.path == "" && source.isDir() {
			e = source
		}
		err = out.add(&e)
	}
	return errors.Join(err, draft.err, original.err)
}

func (m *importer) resolveLink(e entry) entry {
	if isHardLink(&e) {
		target := m.linked[e.target]
		target.path = e.path
		return target
	}
	_, isTarget := m.linked[e.path]
	if isTarget && e.isFile() {
		e.group = xxh3.HashString(e.path)
		m.linked[e.path] = e
	}
	return e
}
