package consensus

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft-wal/segment"

	"github.com/slipway-ci/slipway/shared/ci"
)

// A segment of raft-wal is a header and aligned frames. A frame begins with its type and its length, in four bytes
// each. A commit frame ends a batch, and has the batch's checksum instead of a length.
const (
	segmentHeaderBytes = 32
	frameHeaderBytes   = 8
)

// checkLog refuses a log whose acknowledged entries are damaged. raft-wal verifies only the last
// batch, and takes any unreadable frame for the end of the log.
func checkLog(dir string, segmentBytes int) error {
	files, err := os.ReadDir(dir)
	if err != nil {
		return fmt.Errorf("cannot verify the log: %w", err)
	}
	for _, file := range files {
		if filepath.Ext(file.Name()) != ".wal" {
			continue
		}
		path := filepath.Join(dir, file.Name())
		data, minBytes, err := readSegment(path, segmentBytes)
		if err != nil {
			return fmt.Errorf("cannot verify the log: %w", err)
		}
		offset, damaged := findDamage(data, minBytes)
		if damaged {
			return ci.Errorf(ci.Internal, "the log %s is damaged after byte %d: replace this coordinator; if it is the only one, "+
				"restore a snapshot into a new cluster, or accept lost or changed data with `slipway cluster recover`", path, offset)
		}
	}
	return nil
}

// readSegment returns a segment, and the length below which it may be truncated. It omits the
// unused end of a complete file, which is most of a small cluster's log.
func readSegment(path string, segmentBytes int) (data []byte, minBytes int, err error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, 0, err
	}
	defer file.Close()
	end, err := file.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, 0, err
	}
	if end < int64(segmentBytes) {
		data, err = os.ReadFile(path)
		return data, segmentBytes, err
	}
	const blockBytes = 64 << 10
	block := make([]byte, blockBytes)
	for end > 0 {
		start := (end - 1) / blockBytes * blockBytes
		n, err := file.ReadAt(block[:end-start], start)
		if err != nil {
			return nil, 0, err
		}
		if bytes.Count(block[:n], []byte{0}) < n {
			break
		}
		end = start
	}
	data = make([]byte, end)
	_, err = file.ReadAt(data, 0)
	return data, 0, err
}

// findDamage returns the end of a segment's intact batches, and whether a crash cannot explain what follows.
// A crash tears only the last batch, and does not shorten the preallocated file.
func findDamage(data []byte, segmentBytes int) (offset int, damaged bool) {
	end, intact := readBatch(data, 0)
	for intact {
		offset = end
		end, intact = readBatch(data, offset)
	}
	truncated := offset < len(data) && end > len(data) && len(data) < segmentBytes
	if truncated {
		return offset, true
	}
	for at := offset; at+frameHeaderBytes <= len(data); at += frameHeaderBytes {
		if binary.LittleEndian.Uint32(data[at:]) != uint32(segment.FrameCommit) {
			continue
		}
		next := at + frameHeaderBytes
		end, intact = readBatch(data, next)
		if intact && end > next+frameHeaderBytes { // an empty batch proves nothing
			return offset, true
		}
	}
	return offset, false
}

// readBatch returns where the batch at start ends, which is beyond the data if it is cut off.
func readBatch(data []byte, start int) (end int, intact bool) {
	at := max(start, segmentHeaderBytes)
	for at+frameHeaderBytes <= len(data) {
		value := binary.LittleEndian.Uint32(data[at+4:])
		switch data[at] {
		case segment.FrameCommit:
			return at + frameHeaderBytes, value == crc32.Checksum(data[start:at], crc32.MakeTable(crc32.Castagnoli))
		case segment.FrameEntry, segment.FrameIndex:
			padded := (int(value) + frameHeaderBytes - 1) / frameHeaderBytes * frameHeaderBytes
			at += frameHeaderBytes + padded
		default:
			return at, false
		}
	}
	return at + frameHeaderBytes, false
}
