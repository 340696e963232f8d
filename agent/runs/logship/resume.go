package logship

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"slices"

	"github.com/klauspost/compress/zstd"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// maxStored limits an index or a chunk that is read back, before and after decompression.
const maxStored = 16 << 20

// Rebooted records that the host has restarted since the attempt began. The log's files are not synced, so they may
// be older than its uploads, or missing. Call it before Run.
func (l *Log) Rebooted() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.rebooted = true
	l.resumed = true
}

// adoptUploads makes a resumed log continue after the chunks that are in the bucket, so that it replaces none.
// It sets l.final if the bucket has the complete log.
func (l *Log) adoptUploads(ctx context.Context, list *chunkList) error {
	l.mu.Lock()
	recorded := l.shipped
	l.mu.Unlock()
	keys, err := l.ship.listWithRetry(ctx, l.path.Key("log/"), l.path.Chunk(len(recorded.index.Chunks)))
	if err != nil {
		return err
	}
	chunks, sum, err := l.readUnrecorded(ctx, recorded, keys)
	if err != nil {
		return err
	}
	var final *ci.LogManifest
	if l.rebooted {
		final, err = l.finalManifest(ctx, keys, sum.Manifest(len(recorded.index.Chunks)+len(chunks), false))
		if err != nil {
			return err
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.wake()
	l.final = final
	switch {
	case final != nil || len(chunks) == 0:
		return nil
	case l.locateInSpool(chunks):
		l.recordAdopted(list, chunks)
		return nil
	case l.rebooted || l.openedLines < sum.Lines:
		return l.replaceSpool(list, chunks, sum)
	}
	return nil // the spool has everything that this agent wrote, so the step itself put those objects there
}

// readUnrecorded reads the chunks that follow the recorded ones, up to the first that is missing or invalid.
// It returns them without their offsets in the spool, and the sum of the log up to their end.
func (l *Log) readUnrecorded(ctx context.Context, recorded shipped, keys []string) (chunks []shippedLine, sum logpath.Sum, err error) {
	last := recorded.last
	sum, err = logpath.ResumeSum(last.Lines, last.Bytes, last.Hash)
	if err != nil {
		return nil, sum, err
	}
	for n := len(recorded.index.Chunks) + 1; slices.Contains(keys, l.path.Chunk(n)); n++ {
		data, err := l.ship.getWithRetry(ctx, l.path.Chunk(n))
		if err != nil {
			return nil, sum, err
		}
		records, err := parseChunk(data)
		if err != nil {
			l.ship.log.Warn("an object in a log's directory is not a log chunk", "key", l.path.Chunk(n), "error", err)
			break
		}
		c := shippedLine{Chunk: logpath.Chunk{N: n, Line: sum.Lines, Byte: sum.Bytes, Time: records[0].Time}}
		for _, r := range records {
			sum.Add(r)
		}
		c.Lines, c.Bytes = sum.Lines-c.Line, sum.Bytes-c.Byte
		c.Last = trailer{Lines: sum.Lines, Bytes: sum.Bytes, Hash: sum.State()}
		chunks = append(chunks, c)
	}
	return chunks, sum, nil
}

// parseChunk returns the records of a chunk, which has at least one.
func parseChunk(data []byte) (records []logpath.Record, _ error) {
	z, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxStored))
	if err != nil {
		return nil, err
	}
	defer z.Close()
	text, err := z.DecodeAll(data, nil)
	if err != nil {
		return nil, err
	}
	for line := range bytes.Lines(text) {
		r, err := logpath.ParseRecord(line)
		if err != nil {
			return nil, err
		}
		records = append(records, r)
	}
	if len(records) == 0 {
		return nil, errors.New("it is empty")
	}
	return records, nil
}

// finalManifest returns the log's manifest if its index or the attempt's status says that uploaded is all of it,
// and otherwise nil. A status alone is no proof, because the leader writes one for a lost attempt.
func (l *Log) finalManifest(ctx context.Context, keys []string, uploaded ci.LogManifest) (*ci.LogManifest, error) {
	var index logpath.Index
	err := l.ship.getListed(ctx, keys, l.path.Index(), &index)
	if err != nil {
		return nil, err
	}
	if index.Complete {
		return &ci.LogManifest{Lines: index.Lines, Bytes: index.Bytes, Chunks: len(index.Chunks), SHA256: index.SHA256, Truncated: index.Truncated}, nil
	}
	keys, err = l.ship.listWithRetry(ctx, l.path.Status(), "")
	if err != nil {
		return nil, err
	}
	var status logpath.Status
	err = l.ship.getListed(ctx, keys, l.path.Status(), &status)
	uploaded.Truncated = status.Log.Truncated
	if err != nil || status.Log.Manifest() != uploaded {
		return nil, err
	}
	return &uploaded, nil
}

// locateInSpool sets the offset and the trailer at which each chunk ends in the spool. It returns false if the spool
// does not have their records. The caller holds mu.
func (l *Log) locateInSpool(chunks []shippedLine) bool {
	ends := map[int64]shippedLine{}
	err := scan(l.file, l.shipped.offset, l.size, func(line []byte, after int64) (bool, error) {
		if !bytes.HasPrefix(line, trailerStart) {
			return true, nil
		}
		var t trailer
		err := json.Unmarshal(line, &t)
		ends[t.Lines] = shippedLine{Offset: after, Last: t}
		return t.Lines <= chunks[len(chunks)-1].Last.Lines, err
	})
	if err != nil {
		return false
	}
	for i, c := range chunks {
		end, found := ends[c.Last.Lines]
		if !found || !bytes.Equal(end.Last.Hash, c.Last.Hash) {
			return false
		}
		chunks[i].Offset, chunks[i].Last = end.Offset, end.Last
	}
	return true
}

// recordAdopted adds chunks to the uploaded ones. Their lines stay pending in list. The caller holds mu.
func (l *Log) recordAdopted(list *chunkList, chunks []shippedLine) {
	for _, c := range chunks {
		list.add(c)
		l.shipped.add(c)
	}
}

// replaceSpool discards a spool that is older than the uploaded chunks, and continues the log after them.
// The caller holds mu.
func (l *Log) replaceSpool(list *chunkList, chunks []shippedLine, sum logpath.Sum) error {
	l.last.Cut = true
	for i, c := range chunks {
		l.last.Lines, l.last.Bytes, l.last.Hash = c.Last.Lines, c.Last.Bytes, c.Last.Hash
		chunks[i].Offset, chunks[i].Last = l.size, l.last
	}
	l.recordAdopted(list, chunks)
	_ = list.flush() // otherwise another restart finds the chunks again
	err := l.file.clear()
	if err != nil {
		return err
	}
	l.lines, l.marks, l.sum = sum.Lines, []mark{{sum.Lines, l.size}}, sum
	notice := l.systemRecord("the host was restarted: the step's last output may be missing")
	l.batch = l.encoder.Append(l.batch[:0], notice)
	l.sum.Add(notice)
	l.last.Lines = l.sum.Lines
	_ = l.flush() // flushLoop retries if the disk is full
	return nil
}

// listWithRetry returns the keys with a prefix that sort after a key. It waits through store outages.
func (s *Shipper) listWithRetry(ctx context.Context, prefix, after string) (keys []string, err error) {
	for {
		var page []objectstore.Object
		err = s.withRetry(ctx, "list "+prefix, func() (err error) {
			page, err = s.bucket.List(ctx, prefix, after)
			return err
		})
		for _, o := range page {
			keys, after = append(keys, o.Key), o.Key
		}
		if err != nil || len(page) < objectstore.ListPage {
			return keys, err
		}
	}
}

// getWithRetry reads an object, which is empty if it has been deleted. It waits through store outages.
func (s *Shipper) getWithRetry(ctx context.Context, key string) (data []byte, err error) {
	err = s.withRetry(ctx, "get "+key, func() (err error) {
		data, err = s.get(ctx, key, maxStored)
		if err != nil && ci.KindOf(err) == ci.NotFound {
			return nil
		}
		return err
	})
	return data, err
}

// getListed decodes a JSON object if keys has its key.
func (s *Shipper) getListed(ctx context.Context, keys []string, key string, into any) error {
	if !slices.Contains(keys, key) {
		return nil
	}
	data, err := s.getWithRetry(ctx, key)
	_ = json.Unmarshal(data, into) // the step can write anything there
	return err
}
