package metricstore

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	accessFile, olderAccessFile = "access.log", "access.log.1"
	// maxAccessFile is the size at which the access log replaces the older one.
	maxAccessFile = 4 << 20
)

// AppendAccess adds lines to a service's access log. Of more lines than a file holds, it keeps the last.
func (s Store) AppendAccess(key service.Key, tenant ci.TenantID, lines []service.LogLine) error {
	var data []byte
	for _, line := range lines {
		encoded, _ := json.Marshal(line) // plain data
		data = append(append(data, encoded...), '\n')
	}
	if len(data) >= maxAccessFile {
		_, data, _ = bytes.Cut(data[len(data)-maxAccessFile:], []byte("\n"))
	}
	dir := s.dir(key, tenant)
	path := filepath.Join(dir, accessFile)
	if info, err := os.Stat(path); err == nil && info.Size()+int64(len(data)) >= maxAccessFile {
		if err := os.Rename(path, filepath.Join(dir, olderAccessFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	_, err := s.appendFile(path, data)
	return err
}

// AccessReader reads a service's access log from its recent lines on. It is not safe for concurrent use.
type AccessReader struct {
	dir     string
	selects func(*service.LogLine) bool
	file    *os.File // nil until the log exists
	partial []byte   // the start of a line that is being written
}

// ReadAccess returns the last selected lines, and a reader of later ones, which the caller must close. selects may edit a line.
func (s Store) ReadAccess(
	key service.Key, tenant ci.TenantID, tail int, selects func(*service.LogLine) bool,
) ([]service.LogLine, *AccessReader, error) {
	r := &AccessReader{dir: s.dir(key, tenant), selects: selects}
	older, err := os.ReadFile(filepath.Join(r.dir, olderAccessFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, nil, err
	}
	current, err := r.read()
	if err != nil {
		r.Close()
		return nil, nil, err
	}
	var lines []service.LogLine
	for data := append(older, current...); len(data) > 0 && len(lines) < tail; {
		i := bytes.LastIndexByte(data, '\n')
		if line, ok := r.decode(data[i+1:]); ok {
			lines = append(lines, line)
		}
		data = data[:max(i, 0)]
	}
	slices.Reverse(lines)
	return service.LastLines(lines, tail, service.MaxLogBytes), r, nil
}

// Next returns the lines that were added since the last call.
func (r *AccessReader) Next() (lines []service.LogLine, err error) {
	data, err := r.read()
	for text := range bytes.Lines(data) {
		if line, ok := r.decode(text); ok {
			lines = append(lines, line)
		}
	}
	return lines, err
}

// Close releases the file.
func (r *AccessReader) Close() {
	if r.file != nil {
		_ = r.file.Close()
		r.file = nil
	}
}

func (r *AccessReader) decode(text []byte) (line service.LogLine, selected bool) {
	selected = json.Unmarshal(text, &line) == nil && r.selects(&line)
	return line, selected
}

// read returns the complete lines that follow its position. After a rotation it finishes the
// old file, and the next call starts the new one.
func (r *AccessReader) read() (data []byte, err error) {
	path := filepath.Join(r.dir, accessFile)
	if r.file == nil {
		if r.file, err = os.Open(path); errors.Is(err, fs.ErrNotExist) {
			return nil, nil
		} else if err != nil {
			return nil, err
		}
	}
	named, _ := os.Stat(path) // nil if it is gone
	open, err := r.file.Stat()
	if err != nil {
		return nil, err
	}
	data, err = io.ReadAll(r.file)
	if named == nil || !os.SameFile(named, open) {
		r.Close()
	}
	data = append(r.partial, data...)
	end := bytes.LastIndexByte(data, '\n') + 1
	r.partial = bytes.Clone(data[end:])
	return data[:end], err
}
