package logship

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// shipped describes the uploaded chunks. It is stored next to the spool, one line per chunk, so
// that a restart resumes after the last chunk without needing the spool before it.
type shipped struct {
	index  logpath.Index
	offset int64   // in the spool
	last   trailer // of the last batch shipped
}

const shippedFile = "shipped"

type shippedLine struct {
	logpath.Chunk
	Offset int64   `json:"offset"` // end of the chunk in the spool
	Last   trailer `json:"last"`   // the trailer that ends there
}

func (s *shipped) add(line shippedLine) {
	s.index.Chunks = append(s.index.Chunks, line.Chunk)
	s.index.Lines = line.Line + line.Lines
	s.index.Bytes = line.Byte + line.Bytes
	s.offset, s.last = line.Offset, line.Last
}

// loadShipped reads the chunk list. A torn last line means a chunk that is put
// again.
func loadShipped(dir string) (shipped, error) {
	name := filepath.Join(dir, shippedFile)
	data, err := os.ReadFile(name)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return shipped{}, fmt.Errorf("cannot read the list of log chunks: %w", err)
	}
	var s shipped
	good := 0
	for {
		line, _, ok := bytes.Cut(data[good:], []byte("\n"))
		var c shippedLine
		if !ok || json.Unmarshal(line, &c) != nil {
			break
		}
		s.add(c)
		good += len(line) + 1
	}
	if good < len(data) {
		if err := os.Truncate(name, int64(good)); err != nil {
			return shipped{}, fmt.Errorf("cannot repair the list of log chunks: %w", err)
		}
	}
	return s, nil
}

// chunkList appends to the shipped file. A failed write is retried at the same offset, because a
// torn line would hide all later ones.
type chunkList struct {
	name    string
	file    *os.File // nil before the first line: most logs are short
	end     int64    // end of the last complete line
	pending []byte   // lines not yet written
}

func (c *chunkList) open() error {
	f, err := os.OpenFile(c.name, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return fmt.Errorf("cannot open the list of log chunks: %w", err)
	}
	info, err := f.Stat()
	if err != nil {
		return fmt.Errorf("cannot open the list of log chunks: %w", errors.Join(err, f.Close()))
	}
	c.file, c.end = f, info.Size()
	return nil
}

func (c *chunkList) close() {
	if c.file != nil {
		_ = c.file.Close() // every line was written already
	}
}

// add queues a chunk's line for the next flush.
func (c *chunkList) add(line shippedLine) {
	data, err := json.Marshal(line)
	if err != nil {
		panic("cannot render a log chunk's line: " + err.Error()) // all of its fields are encodable
	}
	c.pending = append(append(c.pending, data...), '\n')
}

// flush writes the pending lines.
func (c *chunkList) flush() error {
	if len(c.pending) == 0 {
		return nil
	}
	if c.file == nil {
		if err := c.open(); err != nil {
			return err
		}
	}
	if _, err := c.file.WriteAt(c.pending, c.end); err != nil {
		return err
	}
	c.end += int64(len(c.pending))
	c.pending = nil
	return nil
}
