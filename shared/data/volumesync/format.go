// Package volumesync copies a directory tree that is being written, in passes. The first pass is a tar archive of
// the tree, and each later one has what changed. The copy is exact after a pass during which nothing was written.
//
// An entry replaces an earlier one of its name. Entries with other effects name them in the PAX record "comment".
package volumesync

import (
	"archive/tar"
	"encoding/binary"
	"errors"
	"io"
	"path"
	"strings"
)

// The operations, beside that of a plain entry.
const (
	opDelete = "slipway-delete"
	opRename = "slipway-rename" // Linkname is the old name
	opSparse = "slipway-sparse" // a regular file whose blocks of zeros are holes
	// opPatch changes a file in place, and creates it if necessary. Its body is the new size, followed by extents.
	// An extent is an offset, a length and the data. Numbers have 64 bits, big-endian.
	opPatch = "slipway-patch"
)

const (
	opRecord    = "comment"
	xattrRecord = "SCHILY.xattr."
	// blockSize is the unit of patches and holes, and PostgreSQL's page size.
	blockSize  = 8 << 10
	bufferSize = 1 << 20
)

// GNU tar's escapes for the name of an extended attribute.
var (
	escapeXattr   = strings.NewReplacer("%", "%25", "=", "%3D")
	unescapeXattr = strings.NewReplacer("%25", "%", "%3D", "=")
)

func withOp(h *tar.Header, op string) *tar.Header {
	if h.PAXRecords == nil {
		h.PAXRecords = map[string]string{}
	}
	h.PAXRecords[opRecord] = op
	h.Format = tar.FormatPAX
	return h
}

// AppendExtent adds data at an offset to the extents of a patch.
func AppendExtent(extents []byte, offset int64, data []byte) []byte {
	extents = binary.BigEndian.AppendUint64(extents, uint64(offset))
	extents = binary.BigEndian.AppendUint64(extents, uint64(len(data)))
	return append(extents, data...)
}

// WritePatch writes an entry that gives a file the size and attributes of the header, and the data of the extents.
func WritePatch(out *tar.Writer, h tar.Header, extents []byte) error {
	size := binary.BigEndian.AppendUint64(nil, uint64(h.Size))
	h.Size = int64(len(size) + len(extents))
	if err := out.WriteHeader(withOp(&h, opPatch)); err != nil {
		return err
	}
	if _, err := out.Write(size); err != nil {
		return err
	}
	_, err := out.Write(extents)
	return err
}

// Entries calls visit for each entry of an archive.
func Entries(r io.Reader, visit func(h *tar.Header, body io.Reader) error) error {
	in := tar.NewReader(r)
	for {
		h, err := in.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := visit(h, in); err != nil {
			return err
		}
	}
}

// Flatten writes passes without patches as an ordinary tar archive, with one entry for each name. It calls read twice.
func Flatten(w io.Writer, read func(use func(io.Reader) error) error) error {
	type position struct {
		index     int
		directory *tar.Header // its last header, which takes the place of the first so that it precedes its files
	}
	final := map[string]position{}
	index := 0
	err := read(func(r io.Reader) error {
		return Entries(r, func(h *tar.Header, _ io.Reader) error {
			index++
			name := path.Clean(h.Name)
			switch {
			case h.PAXRecords[opRecord] == opDelete:
				delete(final, name)
			case h.Typeflag != tar.TypeDir:
				final[name] = position{index: index}
			case final[name].directory != nil:
				final[name] = position{final[name].index, h}
			default:
				final[name] = position{index, h}
			}
			return nil
		})
	})
	if err != nil {
		return err
	}
	out := tar.NewWriter(w)
	index = 0
	err = read(func(r io.Reader) error {
		return Entries(r, func(h *tar.Header, body io.Reader) error {
			index++
			kept := final[path.Clean(h.Name)]
			if kept.index != index {
				return nil
			}
			if kept.directory != nil {
				h = kept.directory
			}
			h.Format = tar.FormatPAX
			if err := out.WriteHeader(h); err != nil {
				return err
			}
			_, err := io.Copy(out, body)
			return err
		})
	})
	if err != nil {
		return err
	}
	return out.Close()
}
