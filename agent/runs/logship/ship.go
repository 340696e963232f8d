package logship

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

const (
	// A chunk is uploaded when minChunk bytes of NDJSON are waiting, or after chunkAge (see
	// uploadIntervals). The size target doubles, up to maxChunk, while chunks fill early. maxChunk
	// leaves space for one more batch in a buffer of 2 MiB, even if the data does not compress.
	// Each upload and each reader holds a chunk in memory.
	minChunk = 256 << 10
	maxChunk = 2<<20 - 256<<10
	chunkAge = 2 * time.Second
	indexAge = 10 * time.Second
	// keepShipped is how much uploaded data stays in the spool for live readers.
	keepShipped = 1 << 20
)

// uploadIntervals returns the maximum delays before a chunk and the index are uploaded. They grow
// with the log, so that the index stays manageable for a step that prints slowly for weeks.
func uploadIntervals(chunks int) (chunk, index time.Duration) {
	slower := time.Duration(1 + chunks/1000)
	return chunkAge * slower, indexAge * slower
}

// shipLoop uploads a chunk whenever enough data is waiting or it is old enough, and refreshes the
// index in between. Once the log is complete, it uploads the rest and the final index, and closes
// done.
func (l *Log) shipLoop(ctx context.Context) error {
	list := &chunkList{name: filepath.Join(l.dir, shippedFile)}
	defer list.close()
	if l.resumed {
		err := l.adoptUploads(ctx, list)
		if err != nil {
			return err
		}
	}
	if l.final != nil {
		close(l.done)
		return nil
	}
	target, since, indexed := int64(minChunk), l.clock(), l.clock()
	stale := false // the index in the bucket lacks a chunk
	for {
		l.mu.Lock()
		waiting, changed := l.size-l.shipped.offset, l.changed
		age, indexInterval := uploadIntervals(len(l.shipped.index.Chunks))
		sealed := l.complete()
		l.mu.Unlock()
		now := l.clock()
		if waiting == 0 {
			since = now // the age counts only while data is waiting
		}
		switch {
		case sealed && waiting == 0:
			if err := l.putIndex(ctx, true); err != nil {
				return err
			}
			close(l.done)
			return nil
		case sealed || waiting >= target || waiting > 0 && now.Sub(since) >= age:
			if err := l.putChunk(ctx, list, maxChunk); err != nil {
				return err
			}
			if waiting >= target {
				target = min(2*target, maxChunk)
			} else {
				target = max(target/2, minChunk)
			}
			since, stale = l.clock(), true
			continue
		case stale && now.Sub(indexed) >= indexInterval:
			if err := l.putIndex(ctx, false); err != nil {
				return err
			}
			indexed, stale = l.clock(), false
			continue
		}
		if err := l.sleep(ctx, changed, waiting > 0, since.Add(age).Sub(now), stale, indexed.Add(indexInterval).Sub(now)); err != nil {
			return err
		}
	}
}

// sleep waits for a change of the log, or for the earlier of age (if aging) and index (if stale).
func (l *Log) sleep(ctx context.Context, changed <-chan struct{}, aging bool, age time.Duration, stale bool, index time.Duration) error {
	var deadline <-chan time.Time
	if aging || stale {
		d := max(age, index)
		if aging {
			d = min(d, age)
		}
		if stale {
			d = min(d, index)
		}
		timer := time.NewTimer(d)
		defer timer.Stop()
		deadline = timer.C
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-changed:
	case <-deadline:
	}
	return nil
}

// putChunk uploads the next complete batches, up to about limit bytes, as one chunk. It then
// records the chunk and frees its spool space.
func (l *Log) putChunk(ctx context.Context, list *chunkList, limit int64) error {
	select {
	case l.ship.slots <- struct{}{}:
		defer func() { <-l.ship.slots }()
	case <-ctx.Done():
		return ctx.Err()
	}
	l.mu.Lock()
	from, end := l.shipped.offset, l.size
	c := shippedLine{
		Chunk:  logpath.Chunk{N: len(l.shipped.index.Chunks) + 1, Line: l.shipped.index.Lines, Byte: l.shipped.index.Bytes},
		Offset: from, Last: l.shipped.last,
	}
	l.mu.Unlock()
	z := l.ship.compressors.Get().(*compressor)
	defer l.ship.compressors.Put(z)
	data, err := l.compress(z, &c, from, end, limit)
	if err != nil {
		return err
	}
	// Record earlier chunks first, because a restart reads unrecorded ones back. Entries that cannot
	// be written stay pending.
	_ = list.flush()
	if err := l.ship.putWithRetry(ctx, l.path.Chunk(c.N), data, objectstore.PutOptions{ContentType: "application/zstd"}); err != nil {
		return err
	}
	// A restart needs the spool to recognize an unrecorded chunk, so only recorded chunks are
	// deleted. The first is recorded only once there is a second, or space to free. Most logs never
	// need the list.
	list.add(c)
	recorded := c.N > 1 || c.Offset > keepShipped
	if recorded {
		if err := list.flush(); err != nil {
			l.ship.log.Warn("cannot record an uploaded log chunk", "attempt", l.attempt, "chunk", c.N, "error", err)
			recorded = false
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.shipped.add(c)
	l.wake()
	if !recorded {
		return nil
	}
	return l.dropUploaded()
}

// dropUploaded deletes uploaded segments, except for the last keepShipped bytes. The caller holds mu.
func (l *Log) dropUploaded() error {
	if err := l.file.drop(l.shipped.offset - keepShipped); err != nil {
		return err
	}
	begin := l.file.begin()
	for len(l.marks) > 1 && l.marks[0].offset < begin {
		l.marks = l.marks[1:]
	}
	return nil
}

// compressor is a reusable encoder with its buffers.
type compressor struct {
	*zstd.Encoder
	in  []byte
	out bytes.Buffer
}

// compress compresses complete batches without their trailers, and fills in c from the last
// trailer. The result is valid until z is reused.
func (l *Log) compress(z *compressor, c *shippedLine, from, end, limit int64) ([]byte, error) {
	z.out.Reset()
	z.Reset(&z.out)
	if need := int(min(end-from, maxLine)); len(z.in) < need {
		z.in = make([]byte, need)
	}
	err := scanBlocks(l.file, from, end, z.in, func(lines []byte, isTrailer bool, after int64) (bool, error) {
		if !isTrailer {
			if c.Time.IsZero() {
				first, err := logpath.ParseRecord(lines[:bytes.IndexByte(lines, '\n')])
				if err != nil {
					return false, err
				}
				c.Time = first.Time
			}
			_, err := z.Write(lines)
			return true, err
		}
		var t trailer
		if err := json.Unmarshal(lines, &t); err != nil {
			return false, fmt.Errorf("cannot read log spool at byte %d: %w", after, err)
		}
		c.Lines, c.Bytes, c.Offset, c.Last = t.Lines-c.Line, t.Bytes-c.Byte, after, t
		return after-from < limit, nil
	})
	if err := errors.Join(err, z.Close()); err != nil {
		return nil, fmt.Errorf("cannot create log chunk %d of %s: %w", c.N, l.path, err)
	}
	return z.out.Bytes(), nil
}

// putIndex uploads the index. A log of one chunk gets none, which saves a third of a short step's
// uploads. A resumed log always gets one, because an earlier process may have uploaded more chunks.
func (l *Log) putIndex(ctx context.Context, complete bool) error {
	l.mu.Lock()
	if len(l.shipped.index.Chunks) < 2 && !l.resumed {
		l.mu.Unlock()
		return nil
	}
	x := l.shipped.index
	x.Truncated = l.last.Cut
	if complete {
		x.Complete, x.SHA256 = true, l.sum.SHA256()
	}
	data, err := json.Marshal(x)
	l.mu.Unlock()
	if err != nil {
		return fmt.Errorf("cannot write a log index: %w", err)
	}
	return l.ship.putWithRetry(ctx, l.path.Index(), data, objectstore.PutOptions{ContentType: "application/json"})
}
