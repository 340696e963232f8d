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

	"github.com/slipway-ci/slipway/shared/logpath"
	"github.com/slipway-ci/slipway/shared/objectstore"
)

const (
	// A chunk closes at minChunk bytes of NDJSON or chunkAge (see ages); while chunks
	// fill before their age the next may be twice as large, up to maxChunk. With the
	// batch that exceeds it, it goes to the store in one request of 4 MiB, however
	// little it can be compressed. Each upload and each reader holds a chunk in memory.
	minChunk = 256 << 10
	maxChunk = 4<<20 - 256<<10
	chunkAge = 2 * time.Second
	indexAge = 10 * time.Second
	// keepShipped is how much of the spool stays when the bucket has it.
	keepShipped = 1 << 20
)

// ages are how old a chunk, and the index, may get. They grow with the log, so that
// the index of one that trickles for weeks can still be written and read.
func ages(chunks int) (chunk, index time.Duration) {
	slower := time.Duration(1 + chunks/1000)
	return chunkAge * slower, indexAge * slower
}

func (l *Log) shipLoop(ctx context.Context) error {
	list := &chunkList{name: filepath.Join(l.dir, shippedFile)}
	defer list.close()
	target, since, indexed := int64(minChunk), l.clock(), l.clock()
	stale := false // the index in the bucket lacks a chunk
	for {
		l.mu.Lock()
		waiting, changed := l.size-l.shipped.offset, l.changed
		age, indexEach := ages(len(l.shipped.index.Chunks))
		sealed := l.complete()
		l.mu.Unlock()
		now := l.clock()
		if waiting == 0 {
			since = now // nothing waits, so nothing ages
		}
		switch {
		case sealed && waiting == 0:
			if err := l.putIndex(ctx, true); err != nil {
				return err
			}
			close(l.whole)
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
		case stale && now.Sub(indexed) >= indexEach:
			if err := l.putIndex(ctx, false); err != nil {
				return err
			}
			indexed, stale = l.clock(), false
			continue
		}
		if err := l.sleep(ctx, changed, waiting > 0, since.Add(age).Sub(now), stale, indexed.Add(indexEach).Sub(now)); err != nil {
			return err
		}
	}
}

// sleep waits for a change of the log or for whichever of two deadlines counts.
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

// putChunk ships the next whole batches of the spool, at most about limit bytes.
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
	z := l.ship.zips.Get().(*zipper)
	defer l.ship.zips.Put(z)
	data, err := l.zip(z, &c, from, end, limit)
	if err != nil {
		return err
	}
	// After a restart a chunk that is not noted is put again, with all behind it: none may
	// follow it in the bucket. What cannot be written is owed still.
	_ = list.settle()
	if err := l.ship.putForever(ctx, l.path.Chunk(c.N), data, objectstore.PutOptions{ContentType: "application/zstd"}); err != nil {
		return err
	}
	// A restart puts again what is not noted, and needs the spool for it. The first chunk
	// is noted when there is a second, or something to give back: most logs have neither.
	list.owe(c)
	noted := c.N > 1 || c.Offset > keepShipped
	if noted {
		if err := list.settle(); err != nil {
			l.ship.log.Warn("cannot record an uploaded log chunk", "attempt", l.attempt, "chunk", c.N, "error", err)
			noted = false
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.shipped.add(c)
	l.wake()
	if !noted {
		return nil
	}
	return l.giveBack()
}

// giveBack frees the disk of what is shipped, but for a little that a reader
// who follows may still want; the caller holds mu.
func (l *Log) giveBack() error {
	if err := l.file.drop(l.shipped.offset - keepShipped); err != nil {
		return err
	}
	begin := l.file.begin()
	for len(l.marks) > 1 && l.marks[0].offset < begin {
		l.marks = l.marks[1:]
	}
	return nil
}

// zipper is what compressing a chunk takes, kept for the next one.
type zipper struct {
	*zstd.Encoder
	in  []byte
	out bytes.Buffer
}

// zip compresses the records of whole batches and completes c by their trailer. Its
// bytes are the zipper's.
func (l *Log) zip(z *zipper, c *shippedLine, from, end, limit int64) ([]byte, error) {
	z.out.Reset()
	z.Reset(&z.out)
	if need := int(min(end-from, maxLine)); len(z.in) < need {
		z.in = make([]byte, need)
	}
	err := pieces(l.file, from, end, z.in, func(lines []byte, ends bool, behind int64) (bool, error) {
		if !ends {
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
			return false, fmt.Errorf("cannot read log spool at byte %d: %w", behind, err)
		}
		c.Lines, c.Bytes, c.Offset, c.Last = t.Lines-c.Line, t.Bytes-c.Byte, behind, t
		return behind-from < limit, nil
	})
	if err := errors.Join(err, z.Close()); err != nil {
		return nil, fmt.Errorf("cannot create log chunk %d of %s: %w", c.N, l.path, err)
	}
	return z.out.Bytes(), nil
}

// putIndex writes the index. That of a log of one chunk would be a third of all that a
// short step puts, and is left out, unless an earlier process may have put more.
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
	return l.ship.putForever(ctx, l.path.Index(), data, objectstore.PutOptions{ContentType: "application/json"})
}
