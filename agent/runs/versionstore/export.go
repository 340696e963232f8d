package versionstore

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/zeebo/xxh3"

	"github.com/slipway-ci/slipway/shared/ci"
)

// An archive is a zstd-compressed tar stream, and a stored format. It lists the files depth first below dataPrefix,
// followed by signatureName: an HMAC of the stream up to that entry's content. An archive from before 0.7.0
// ends there. The version's manifest follows, with its ID and label, and then a second signature.
// In a delta, a file with sameRecord has no content, because it is that of the same path in the base.
const (
	dataPrefix    = "data/"
	signatureName = "signature"
	manifestName  = "manifest"
	idRecord      = "SLIPWAY.version"
	labelRecord   = "SLIPWAY.label"
	sameRecord    = "SLIPWAY.same"
	zstdWindow    = 8 << 20
	maxEntries    = 2_000_000
)

// CheckSize returns an error if an archive with at most limit bytes of files cannot hold the version.
func (v Version) CheckSize(limit int64) error {
	if v.Entries > maxEntries {
		return fmt.Errorf("it has more than %d files", maxEntries)
	}
	if v.Bytes > limit {
		return fmt.Errorf("it is larger than %s", ci.Size(limit))
	}
	return nil
}

type exporter struct {
	*copier
	out    *tar.Writer
	signer *signer
	packs  *packReader
	linked map[linkKey]string // the first name of each file with hard links
}

// Selection says what Export writes.
type Selection struct {
	ID    string
	Label string // Import returns it
	// Base, if set, makes the archive a delta, which Import can read only with this version as Like.
	Base string
}

// Export writes the archive of a version, signed with mac.
func (s Store) Export(ctx context.Context, w io.Writer, what Selection, mac hash.Hash) error {
	compressed, err := zstd.NewWriter(w, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(2), zstd.WithWindowSize(zstdWindow))
	if err != nil {
		return err
	}
	defer compressed.Reset(io.Discard) // waits for its goroutines
	x := exporter{copier: newCopier(), signer: newSigner(mac), packs: s.readPacks(), linked: map[linkKey]string{}}
	defer x.packs.close()
	x.out = tar.NewWriter(io.MultiWriter(compressed, x.signer))
	err = s.zip(ctx, []string{what.ID, cmp.Or(what.Base, Empty)}, func(entries []entry) error { return x.add(ctx, &entries[0], entries[1].content) })
	if err != nil {
		return err
	}
	err = x.sign()
	if err != nil {
		return err
	}
	err = x.addManifest(s.manifestPath(what.ID), map[string]string{idRecord: what.ID, labelRecord: what.Label})
	if err != nil {
		return err
	}
	return errors.Join(x.sign(), x.out.Close(), compressed.Close())
}

func (x *exporter) add(ctx context.Context, e *entry, inBase content) error {
	if e.isDeleted() || e.path == "" {
		return nil
	}
	h := &tar.Header{
		Name: dataPrefix + e.path, Mode: int64(e.mode & 0o7777), Uid: int(e.uid), Gid: int(e.gid),
		ModTime: time.Unix(0, e.modified), Format: tar.FormatPAX,
	}
	first := x.linked[e.linkKey()]
	switch {
	case e.isDir():
		h.Typeflag = tar.TypeDir
	case e.isSymlink():
		h.Typeflag = tar.TypeSymlink
		h.Linkname = e.target
	case first != "":
		h.Typeflag = tar.TypeLink
		h.Linkname = first
	case e.size > 0 && e.equals(inBase):
		h.Typeflag = tar.TypeReg
		h.PAXRecords = map[string]string{sameRecord: "1"}
	default:
		h.Typeflag = tar.TypeReg
		h.Size = e.size
	}
	if e.group != 0 && first == "" {
		x.linked[e.linkKey()] = h.Name
	}
	err := x.out.WriteHeader(h)
	if err != nil || h.Size == 0 {
		return err
	}
	return x.packs.read(e, func(r io.Reader) (xxh3.Uint128, error) { return x.stream(ctx, r, e.size, x.write) })
}

func (x *exporter) write(chunk []byte, _ int64) error {
	_, err := x.out.Write(chunk)
	return err
}

func (x *exporter) addManifest(path string, records map[string]string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	err = x.out.WriteHeader(&tar.Header{Name: manifestName, Mode: 0o600, Size: info.Size(), PAXRecords: records})
	if err != nil {
		return err
	}
	_, err = io.Copy(x.out, f)
	return err
}

func (x *exporter) sign() error {
	err := x.out.WriteHeader(&tar.Header{Name: signatureName, Mode: 0o600, Size: int64(x.signer.mac.Size())})
	if err != nil {
		return err
	}
	_, err = x.out.Write(x.signer.sum())
	return err
}
