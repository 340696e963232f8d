package sourcearchive

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"iter"
	"path"
	"regexp"
)

// Opener returns the bytes of the tenant's archive that has a SHA-256.
type Opener func(sum string) (io.ReadCloser, error)

// Entry is a file, a directory or a link. Its content can be read until the iteration continues.
type Entry struct {
	*tar.Header
	io.Reader
}

var sumForm = regexp.MustCompile(`^[0-9a-f]{64}$`)

// BaseOf returns the base that an archive's first entry names, or "".
func BaseOf(first *tar.Header) (string, error) {
	base := first.PAXRecords[BaseRecord]
	if base != "" && !sumForm.MatchString(base) {
		return "", fmt.Errorf("the archive's record %s is not a SHA-256", BaseRecord)
	}
	return base, nil
}

// ErrNestedLayer means that the base of a layer is a layer too.
var ErrNestedLayer = errors.New("the base of an archive must be a complete archive")

// Entries yields the entries of an archive, and then those of its base that it neither replaces nor removes.
// It ends after an error. The limits apply to both archives together.
func Entries(open Opener, sum string, limits Limits) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		m := &merger{open: open, limits: limits, hidden: map[string]bool{}, yield: yield}
		err := m.read(sum, false)
		if err == nil && m.base != "" {
			err = m.read(m.base, true)
		}
		if err != nil && !errors.Is(err, errStopped) {
			yield(Entry{}, err)
		}
	}
}

var errStopped = errors.New("the caller has stopped reading")

// merger reads a layer and then its base.
type merger struct {
	open   Opener
	limits Limits
	yield  func(Entry, error) bool

	base   string
	hidden map[string]bool // the names of the layer's entries
	files  int
	bytes  int64
}

func (m *merger) read(sum string, isBase bool) error {
	packed, err := m.open(sum)
	if err != nil {
		return err
	}
	defer func() { _ = packed.Close() }() // it was only read
	r, err := NewReader(packed, m.limits)
	if err != nil {
		return err
	}
	defer r.Close()
	r.files, r.bytes = m.files, m.bytes
	for h, err := range r.All() {
		if err == nil && r.files == m.files+1 {
			err = m.noteBase(h, isBase)
		}
		if err != nil {
			return err
		}
		if m.visible(h, isBase) && !m.yield(Entry{h, r}, nil) {
			return errStopped
		}
	}
	m.files, m.bytes = r.files, r.bytes
	_, err = io.Copy(io.Discard, packed) // an opener may verify the checksum at the end
	return err
}

func (m *merger) noteBase(first *tar.Header, isBase bool) error {
	base, err := BaseOf(first)
	if isBase && base != "" {
		return ErrNestedLayer
	}
	if !isBase {
		m.base = base
	}
	return err
}

func (m *merger) visible(h *tar.Header, isBase bool) bool {
	switch {
	case isBase:
		return !m.hidden[path.Clean(h.Name)]
	case m.base == "":
		return true
	}
	m.hidden[path.Clean(h.Name)] = true
	return h.Typeflag != TypeRemoved
}
