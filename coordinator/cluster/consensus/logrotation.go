package consensus

import (
	"errors"
	"os"
	"path/filepath"
	"time"

	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// recoverRotation completes or undoes an interrupted segment rotation, before the log is opened.
// raft-wal 0.4.2 seals a segment with an index frame, and then records the next segment in its
// metadata. After a stop in between, it opens the sealed segment as the tail and refuses every append.
func recoverRotation(dir string) error {
	var meta metadb.BoltMetaDB
	defer meta.Close()
	stored, err := meta.Load(dir)
	if err != nil || len(stored.Segments) == 0 {
		return err
	}
	tail := &stored.Segments[len(stored.Segments)-1]
	writer, err := segment.NewFiler(dir, walfs.New()).RecoverTail(*tail)
	if errors.Is(err, os.ErrNotExist) {
		return nil // raft-wal creates the tail's file
	}
	if err != nil {
		return err
	}
	defer writer.Close()
	sealed, indexStart, err := writer.Sealed()
	if err != nil || !sealed {
		return err
	}

	path := filepath.Join(dir, segment.FileName(*tail))
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	intactEnd, damaged := findDamage(data, int(tail.SizeLimit))
	if damaged {
		return nil // checkLog reports it
	}
	// raft-wal also takes the index frame of a torn batch for a seal. An intact batch may not be synced yet.
	err = zeroAndSync(path, intactEnd, len(data))
	if err != nil || indexStart > uint64(intactEnd) {
		return err
	}

	tail.SealTime = time.Now()
	tail.MaxIndex = writer.LastIndex()
	tail.IndexStart = indexStart
	stored.Segments = append(stored.Segments, types.SegmentInfo{
		ID:         stored.NextSegmentID,
		BaseIndex:  tail.MaxIndex + 1,
		MinIndex:   tail.MaxIndex + 1,
		Codec:      tail.Codec,
		SizeLimit:  tail.SizeLimit,
		CreateTime: tail.SealTime,
	})
	stored.NextSegmentID++
	return meta.CommitState(stored)
}

// zeroAndSync overwrites a range of a file with zeros, and makes the whole file durable.
func zeroAndSync(path string, start, end int) error {
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	_, err = file.WriteAt(make([]byte, end-start), int64(start))
	if err != nil {
		return err
	}
	err = file.Sync()
	if err != nil {
		return err
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer dir.Close()
	return dir.Sync()
}
