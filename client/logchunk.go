package client

import (
	"bytes"
	"slices"

	"github.com/klauspost/compress/zstd"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	// maxChunkText limits a chunk after decompression. A step can write anything to its log's directory.
	maxChunkText = 16 << 20
	// recordBatch is how many records share an allocation.
	recordBatch = 128
)

// chunkReader decodes the chunks of one log. Its zero value is ready.
type chunkReader struct {
	zstd  *zstd.Decoder
	text  []byte // reused, so records must not refer to it, unless they are reused too
	reuse bool
}

func (c *chunkReader) close() {
	if c.zstd != nil {
		c.zstd.Close()
	}
}

// each calls emit with the records of a chunk, which may be nil.
func (c *chunkReader) each(chunk *pb.LogChunk, emit func(*LogRecord) error) (err error) {
	if chunk == nil {
		return nil
	}
	if c.zstd == nil {
		c.zstd, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxChunkText))
		if err != nil {
			return err
		}
	}
	c.text, err = c.zstd.DecodeAll(chunk.GetData(), c.text[:0])
	if err != nil {
		return ci.Errorf(ci.Internal, "a part of the log is damaged: %w", err)
	}
	lines := bytes.Count(c.text, []byte{'\n'})
	if lines != int(chunk.GetSkip()+chunk.GetRecords()) {
		return ci.Errorf(ci.Internal, "a part of the log is damaged: it has %d lines, and the log's index says %d", lines, chunk.GetSkip()+chunk.GetRecords())
	}
	message := new(recordAllocator).message
	if c.reuse {
		message = new(reusedRecord).message
	}
	var r logpath.Record
	skip := chunk.GetSkip()
	for line := range bytes.Lines(c.text) {
		if skip > 0 {
			skip--
			continue
		}
		r, err = logpath.ParseRecordInPlace(line)
		if err == nil {
			err = emit(message(&r))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// reusedRecord is the one message for all lines, which refers to the chunk's text.
type reusedRecord struct {
	record LogRecord
	at     timestamppb.Timestamp
}

func (u *reusedRecord) message(r *logpath.Record) *LogRecord {
	u.at.Seconds, u.at.Nanos = r.Time.Unix(), int32(r.Time.Nanosecond())
	u.record.At, u.record.Stream, u.record.Data, u.record.Partial = &u.at, r.Stream.String(), r.Data, r.Partial
	return &u.record
}

// recordAllocator allocates messages in batches. Three allocations for each line would cost more than decoding it.
type recordAllocator struct {
	records []LogRecord
	times   []timestamppb.Timestamp
	data    []byte
}

func (a *recordAllocator) message(r *logpath.Record) *LogRecord {
	if len(a.records) == 0 {
		a.records, a.times = make([]LogRecord, recordBatch), make([]timestamppb.Timestamp, recordBatch)
	}
	if cap(a.data) < len(r.Data) {
		a.data = make([]byte, 0, max(len(r.Data), 16<<10))
	}
	m, at := &a.records[0], &a.times[0]
	at.Seconds, at.Nanos = r.Time.Unix(), int32(r.Time.Nanosecond())
	data := append(a.data, r.Data...)
	m.At, m.Stream, m.Data, m.Partial = at, r.Stream.String(), slices.Clip(data), r.Partial
	a.records, a.times, a.data = a.records[1:], a.times[1:], data[len(data):]
	return m
}
