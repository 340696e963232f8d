package logship

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
)

// trailer ends each batch of the spool. The spool is an append-only file of batches, whose records
// are NDJSON lines exactly as chunks store them:
//
//	{"t":...,"s":"o","m":"..."}
//	{"t":...,"s":"e","m":"..."}
//	{"c":"<cursor>","l":<records so far>,"b":<text bytes so far>,...}
//
// Trailers give exactly-once delivery across restarts: Open discards the data after the last
// trailer, and the runtime resumes at its cursor. A trailer includes the hash state, so earlier
// data need not be read again. The file is not synced, because a host that loses power loses the
// step too.
type trailer struct {
	Cursor runtime.Cursor `json:"c"`
	Lines  int64          `json:"l"`
	Bytes  int64          `json:"b"`
	Cut    bool           `json:"x,omitempty"` // truncated: output was dropped
	Full   bool           `json:"f,omitempty"` // the head is full; later records belong to the tail
	Over   bool           `json:"o,omitempty"` // overflowing: the overflow's cursor applies
	Hash   []byte         `json:"h,omitempty"`
	// Ring is the position up to which the overflow has been replayed or dropped.
	Ring ringPosition `json:"r,omitzero"`
}

// ringPosition is an offset in the overflow, with the records and text bytes written to the
// overflow up to there since the log began.
type ringPosition struct {
	Offset int64 `json:"o"`
	Lines  int64 `json:"l"`
	Bytes  int64 `json:"b"`
}

// ringTrailer ends a batch of the overflow. Lines and Bytes are cumulative. Subtracting Own gives
// the batch's start, even if earlier segments are deleted.
type ringTrailer struct {
	Cursor runtime.Cursor `json:"c"`
	Lines  int64          `json:"l"`
	Bytes  int64          `json:"b"`
	Own    [2]int64       `json:"n"` // records and bytes of this batch
	Cut    bool           `json:"x,omitempty"`
}

var trailerStart = []byte(`{"c":`)

// appendTrailer appends t, a trailer or a ringTrailer.
func appendTrailer(dst []byte, t any) ([]byte, error) {
	line, err := json.Marshal(t)
	if err != nil {
		return dst, fmt.Errorf("cannot write a log cursor: %w", err)
	}
	return append(append(dst, line...), '\n'), nil
}

// maxLine bounds a line of the spool: a record of text that is all escapes.
const maxLine = 8*runtime.MaxRecord + 256

// mark maps a record number to its offset in the spool.
type mark struct{ line, offset int64 }

// markEvery is the distance between marks. It bounds the data that Tail scans, and keeps the marks
// of 1 GiB within 64 KiB of memory.
const markEvery = 256 << 10

// markShipped rebuilds the marks for the uploaded data that is still on disk, which ends at offset
// to and record number lines. During a store outage, only the agent can serve those records.
func markShipped(s *segments, to, lines int64) []mark {
	marks := []mark{{0, s.begin()}} // relative record numbers, corrected below
	counted := int64(0)
	err := scan(s, s.begin(), to, func(line []byte, after int64) (bool, error) {
		if !bytes.HasPrefix(line, trailerStart) {
			counted++
		} else if after-marks[len(marks)-1].offset >= markEvery {
			marks = append(marks, mark{counted, after})
		}
		return true, nil
	})
	if err != nil || counted > lines {
		return []mark{{lines, to}} // corrupt, but the bucket has this data
	}
	for i := range marks {
		marks[i].line += lines - counted
	}
	return marks
}

// recoverBatches calls fn with each trailer after offset from, and the offset after it. It then
// truncates the file after the last valid trailer.
func recoverBatches[T any](s *segments, from int64, fn func(t T, after int64)) error {
	good := from
	err := scan(s, from, s.end, func(line []byte, after int64) (bool, error) {
		if !bytes.HasPrefix(line, trailerStart) {
			return true, nil
		}
		var t T
		if !bytes.HasSuffix(line, []byte("\n")) || json.Unmarshal(line, &t) != nil {
			return false, nil
		}
		fn(t, after)
		good = after
		return true, nil
	})
	if err != nil {
		return err
	}
	return s.truncate(good)
}

var nextTrailer = append([]byte("\n"), trailerStart...)

// nextBlock returns the first block of data: either a trailer, or the complete record lines up to
// the next trailer. It is empty if data has no complete line.
func nextBlock(data []byte) (lines []byte, trailer bool) {
	if bytes.HasPrefix(data, trailerStart) {
		return data[:bytes.IndexByte(data, '\n')+1], true
	}
	if at := bytes.Index(data, nextTrailer); at >= 0 {
		return data[:at+1], false
	}
	return data[:bytes.LastIndexByte(data, '\n')+1], false
}

// scanBlocks is like scan, but calls fn once per block (see nextBlock) instead of per line. buf
// must hold the longest line or the entire range.
func scanBlocks(f io.ReaderAt, offset, end int64, buf []byte, fn func(lines []byte, trailer bool, after int64) (bool, error)) error {
	for have := 0; offset < end; {
		n, err := f.ReadAt(buf[have:min(int64(len(buf)), end-offset)], offset+int64(have))
		if err != nil && !errors.Is(err, io.EOF) {
			return fmt.Errorf("cannot read log spool at byte %d: %w", offset, err)
		}
		rest := buf[:have+n]
		for lines, trailer := nextBlock(rest); len(lines) > 0; lines, trailer = nextBlock(rest) {
			offset += int64(len(lines))
			if more, err := fn(lines, trailer, offset); err != nil || !more {
				return err
			}
			rest = rest[len(lines):]
		}
		if len(rest) == have+n {
			return fmt.Errorf("cannot read log spool at byte %d: no line ends there", offset)
		}
		have = copy(buf, rest)
	}
	return nil
}

// scan calls fn with each line between offset and end, and the offset after it, until fn returns
// false. The last line lacks its newline if a crash interrupted the write. A line longer than
// maxLine is an error.
func scan(f io.ReaderAt, offset, end int64, fn func(line []byte, after int64) (bool, error)) error {
	if offset >= end {
		return nil
	}
	in := bufio.NewReaderSize(io.NewSectionReader(f, offset, end-offset), int(min(end-offset+1, maxLine)))
	return scanReader(in, offset, fn)
}

// scanReader is like scan, for a reader that starts at offset.
func scanReader(in *bufio.Reader, offset int64, fn func(line []byte, after int64) (bool, error)) error {
	for {
		line, err := in.ReadSlice('\n')
		if errors.Is(err, io.EOF) && len(line) == 0 {
			return nil
		}
		if err != nil && !errors.Is(err, io.EOF) {
			return fmt.Errorf("cannot read log spool at byte %d: %w", offset, err)
		}
		offset += int64(len(line))
		if more, err := fn(line, offset); err != nil || !more {
			return err
		}
	}
}
