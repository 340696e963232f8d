package wal

import (
	"archive/tar"
	"cmp"
	"errors"
	"fmt"
	"io"
	"iter"
	"path"
	"regexp"
	"time"

	"github.com/slipway-ci/slipway/shared/data/volumesync"
	"github.com/slipway-ci/slipway/shared/service"
)

// flushDelay is how long after its commit an asynchronous transaction may be flushed.
const flushDelay = time.Second

var segmentFile = regexp.MustCompile(`^pg_wal/[0-9A-F]{24}$`)

// Directory writes a data directory as an archive for volumesync.
type Directory struct {
	Out *tar.Writer
	// Name is its path below the volume.
	Name string
	// owner describes a file of the server's user.
	owner *tar.Header
	// firstSegment is the earliest file of WAL in the base backup.
	firstSegment string
	// AllWAL also writes the WAL after the target, for a trial restore to check it.
	AllWAL   bool
	settings settings
}

// AddBase copies the archive of pg_basebackup.
func (d *Directory) AddBase(base io.Reader) error {
	return volumesync.Entries(base, func(h *tar.Header, body io.Reader) error {
		if d.owner == nil {
			d.owner = &tar.Header{Typeflag: tar.TypeReg, Mode: 0o600, Uid: h.Uid, Gid: h.Gid, ModTime: h.ModTime}
			top := &tar.Header{Typeflag: tar.TypeDir, Name: d.Name, Mode: 0o700, Uid: h.Uid, Gid: h.Gid, ModTime: h.ModTime}
			if err := d.Out.WriteHeader(top); err != nil {
				return err
			}
		}
		if name := path.Clean(h.Name); segmentFile.MatchString(name) {
			d.firstSegment = min(cmp.Or(d.firstSegment, name), name)
		}
		h.Name = path.Join(d.Name, h.Name)
		h.Format = tar.FormatPAX
		h.Uid = d.owner.Uid // the manifest has the client's
		h.Gid = d.owner.Gid
		if err := d.Out.WriteHeader(h); err != nil {
			return err
		}
		_, err := io.Copy(d.Out, body)
		return err
	})
}

// AddWAL writes the chunks of an archive, which may overlap, and returns the position at which they end.
// With a target, it leaves out those that are certainly later.
func (d *Directory) AddWAL(a *service.WALArchive, chunks iter.Seq2[[]byte, error], target time.Time) (end uint64, err error) {
	if d.owner == nil || a.SegmentSize == 0 {
		return 0, errors.New("the backup is damaged: it has no data directory")
	}
	end = a.Start
	covered := a.Until
	d.settings = settings{}
	for chunk, err := range chunks {
		if err != nil {
			return 0, err
		}
		h, data, err := decode(chunk)
		if err != nil {
			return 0, err
		}
		if h.Start > end {
			return 0, missing(end)
		}
		later := !target.IsZero() && time.UnixMicro(h.After).After(target.Add(flushDelay))
		if later && !d.AllWAL {
			return end, nil
		}
		if h.Version == settingsVersion {
			d.settings.add(data, target)
			continue
		}
		if err := d.write(a, h.Start, data); err != nil {
			return 0, err
		}
		end = max(end, h.Start+uint64(len(data)))
		if until := time.UnixMicro(h.Until); until.After(covered) {
			covered = until
		}
	}
	if end < a.End {
		return 0, missing(end)
	}
	if target.After(covered) {
		return 0, fmt.Errorf("the WAL of this backup ends at %s; `slipway volume backups` shows the times that are covered", covered.UTC().Format(time.RFC3339))
	}
	return end, nil
}

func missing(position uint64) error {
	return fmt.Errorf("the backup is damaged: the bucket lacks the WAL at %s; restore an earlier time with --at", FormatLSN(position))
}

// write patches the segments, because the base backup has the first ones too. It leaves out earlier ones: the
// archive starts in the middle of one, and pg_verifybackup fails if it happens to open a file without a header.
func (d *Directory) write(a *service.WALArchive, position uint64, data []byte) error {
	for len(data) > 0 {
		file, offset := locate(a, position)
		size := min(uint64(len(data)), a.SegmentSize-offset)
		h := *d.owner
		h.Name = path.Join(d.Name, file)
		h.Size = int64(a.SegmentSize)
		if file >= d.firstSegment {
			if err := volumesync.WritePatch(d.Out, h, volumesync.AppendExtent(nil, int64(offset), data[:size])); err != nil {
				return err
			}
		}
		data = data[size:]
		position += size
	}
	return nil
}
