package logs

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"slices"

	"github.com/klauspost/compress/zstd"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// A step can write to the folder of its log, so nothing there need be what an agent makes.
const (
	maxObject = 16 << 20 // of an index or a status, in bytes
	maxValues = 1 << 19  // in one of these: each may take many times its text
	maxChunk  = 16 << 20 // of a chunk's text: twice what older agents write
	// maxReads is how many logs are read from the bucket at once, each of which may take
	// about 100 MiB.
	maxReads = 8
)

// enter waits until one more may read, until leave.
func (r *Reader) enter(ctx context.Context) (leave func(), err error) {
	select {
	case r.reads <- struct{}{}:
		return func() { <-r.reads }, nil
	case <-ctx.Done():
		return nil, ci.Errorf(ci.Canceled, "stopped waiting for other log readers: %w", ctx.Err())
	}
}

// stored is a part of a log that is in the bucket.
type stored struct {
	records  []logpath.Record
	complete bool // the index says that no chunk will follow
	drained  bool // nothing more is in the bucket at the moment
}

// stored reads records from record number from on. Chunks that lie behind the
// index, which is written seconds apart, are found by their numbers; those of a log that
// is known to be whole must be there.
func (r *Reader) stored(ctx context.Context, p logpath.Path, whole ci.LogManifest, from int64, limit int) (stored, error) {
	leave, err := r.enter(ctx)
	if err != nil {
		return stored{}, err
	}
	defer leave()
	index, err := r.index(ctx, p, whole)
	if err != nil && ci.KindOf(err) != ci.NotFound {
		return stored{}, err
	}
	out := stored{complete: index.Complete}
	room := maxPageBytes
	take := func(c *chunk, first int64) (full bool, err error) {
		begin := max(0, from+int64(len(out.records))-first)
		out.records = slices.Grow(out.records, max(0, min(limit-len(out.records), c.len()-int(begin))))
		for i := begin; i < int64(c.len()); i++ {
			if len(out.records) >= limit || room <= 0 && len(out.records) > 0 {
				return true, nil
			}
			rec, err := logpath.ParseRecordInPlace(c.line(int(i)))
			if err != nil {
				return false, err
			}
			out.records = append(out.records, rec)
			room -= len(rec.Data)
		}
		return false, nil
	}
	for i := index.Find(from); i < len(index.Chunks); i++ {
		c, err := r.indexed(ctx, p, index.Chunks[i])
		if err != nil {
			return out, err
		}
		if full, err := take(c, index.Chunks[i].Line); full || err != nil {
			return out, err
		}
		before := textSize(logpath.Chunk{Bytes: index.Chunks[i].Byte, Lines: index.Chunks[i].Line})
		if before+int64(c.size()) > maxPassedBytes && i+1 < len(index.Chunks) {
			r.chunks.Delete(p.Chunk(index.Chunks[i].N))
		}
	}
	n, line := 1, int64(0)
	if k := len(index.Chunks); k > 0 {
		n, line = index.Chunks[k-1].N+1, index.Chunks[k-1].Line+index.Chunks[k-1].Lines
	}
	for ; !index.Complete; n++ {
		c, err := r.chunk(ctx, p, n, 1<<20)
		if ci.KindOf(err) == ci.NotFound && n > whole.Chunks {
			r.chunks.Delete(p.Chunk(n - 1)) // the last one may be put again
			break
		}
		if ci.KindOf(err) == ci.NotFound {
			return out, ci.Errorf(ci.NotFound, "part %d of the log is not in the bucket any more: %w", n, err)
		}
		if err != nil {
			return out, err
		}
		if full, err := take(c, line); full || err != nil {
			return out, err
		}
		line += int64(c.len())
	}
	out.drained = true
	return out, nil
}

// index reads the index of a log. That of a whole one of a chunk at most is made here: the
// bucket need not have it, and what is there may be the step's, which can write there.
func (r *Reader) index(ctx context.Context, p logpath.Path, whole ci.LogManifest) (logpath.Index, error) {
	var x logpath.Index
	if whole.SHA256 != "" && whole.Chunks < 2 {
		x.Lines, x.Complete = whole.Lines, true
		if whole.Chunks == 1 {
			x.Chunks = []logpath.Chunk{{N: 1, Lines: whole.Lines}}
		}
		return x, nil
	}
	key := p.Index() + " " + whole.SHA256
	cached, ok := r.indexes.Get(key)
	if ok {
		return cached, nil
	}
	err := r.getJSON(ctx, p.Index(), &x)
	if err == nil && x.Complete && whole.SHA256 != "" && x.SHA256 == whole.SHA256 && x.Lines == whole.Lines {
		r.indexes.Put(key, x, entryBytes+chunkEntryBytes*len(x.Chunks))
	}
	return x, err
}

func (r *Reader) getJSON(ctx context.Context, key string, into any) error {
	body, err := r.cfg.Bucket.Get(ctx, key, 0, maxObject+1)
	if err != nil {
		return err
	}
	defer func() { _ = body.Close() }()
	data, err := io.ReadAll(io.LimitReader(body, maxObject+1))
	if err != nil {
		return ci.Errorf(ci.Unavailable, "cannot read %s: %w", key, err)
	}
	if len(data) > maxObject || bytes.Count(data, []byte{','}) > maxValues {
		return ci.Errorf(ci.Internal, "cannot use %s: it is larger than %d bytes, or has more than %d values", key, maxObject, maxValues)
	}
	if err := json.Unmarshal(data, into); err != nil {
		return ci.Errorf(ci.Internal, "cannot use %s: %w", key, err)
	}
	return nil
}

// newUnpacker makes one that is kept for the next chunk: made anew each time, it is
// several times the chunk in garbage.
func newUnpacker() any {
	z, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxChunk))
	if err != nil {
		panic("zstd refuses fixed options: " + err.Error())
	}
	return z
}

// textSize is about how long the text of a chunk is, in bytes, by what its index
// says: each record has a time and a frame.
func textSize(c logpath.Chunk) int64 {
	return min(max(c.Bytes+c.Bytes/16+64*c.Lines, 64<<10), maxObject)
}

// unpack reads a text of about so many bytes.
func unpack(z *zstd.Decoder, body io.Reader, size int64) ([]byte, error) {
	if err := z.Reset(body); err != nil {
		return nil, err
	}
	text := make([]byte, 0, size)
	for {
		n, err := z.Read(text[len(text):cap(text)])
		text = text[:len(text)+n]
		switch {
		case errors.Is(err, io.EOF):
			return text, nil
		case err != nil:
			return nil, err
		case len(text) == cap(text):
			text = slices.Grow(text, max(1<<20, len(text)/4))
		case len(text) > maxChunk:
			return text, nil // which is refused
		}
	}
}

// indexed returns a chunk of the index, which tells whether it has changed.
func (r *Reader) indexed(ctx context.Context, p logpath.Path, want logpath.Chunk) (*chunk, error) {
	c, err := r.chunk(ctx, p, want.N, textSize(want))
	if err != nil || int64(c.len()) == want.Lines {
		return c, err
	}
	r.chunks.Delete(p.Chunk(want.N))
	return r.chunk(ctx, p, want.N, textSize(want))
}

// chunk returns the chunk with number n, whose text has about size bytes;
// ci.NotFound when there is none.
func (r *Reader) chunk(ctx context.Context, p logpath.Path, n int, size int64) (*chunk, error) {
	key := p.Chunk(n)
	if c, ok := r.chunks.Get(key); ok {
		return c, nil
	}
	body, err := r.cfg.Bucket.Get(ctx, key, 0, -1)
	if err != nil {
		return nil, err
	}
	defer func() { _ = body.Close() }()
	z := r.unpackers.Get().(*zstd.Decoder)
	defer r.unpackers.Put(z)
	defer func() { _ = z.Reset(nil) }() // lets go of the body
	// Evicting afterwards would keep one chunk more in memory, which the garbage collector doubles.
	r.chunks.Reserve(int(size))
	text, err := unpack(z, body, size)
	if err != nil {
		// Unavailable when the bucket broke off, but not when the chunk itself is broken.
		return nil, ci.Errorf(ci.KindOf(err), "cannot read %s: %w", key, err)
	}
	if len(text) > maxChunk {
		return nil, ci.Errorf(ci.Internal, "cannot use %s: it holds more than %d bytes", key, maxChunk)
	}
	c, err := newChunk(text)
	if err != nil {
		return nil, ci.Errorf(ci.Internal, "cannot use %s: %w", key, err)
	}
	r.chunks.Put(key, c, c.size())
	return c, nil
}

// chunk is the text of a chunk and where its lines begin.
type chunk struct {
	text   []byte
	starts []int32
}

func newChunk(text []byte) (*chunk, error) {
	if len(text) < cap(text)/2 {
		text = bytes.Clone(text) // the buffer's size was an estimate
	}
	c := &chunk{text: text, starts: make([]int32, 0, bytes.Count(text, []byte{'\n'}))}
	for at := 0; at < len(text); {
		n := bytes.IndexByte(text[at:], '\n')
		if n < 0 {
			return nil, errCut
		}
		c.starts = append(c.starts, int32(at))
		at += n + 1
	}
	return c, nil
}

func (c *chunk) len() int { return len(c.starts) }

func (c *chunk) line(i int) []byte {
	end := len(c.text)
	if i+1 < len(c.starts) {
		end = int(c.starts[i+1])
	}
	return c.text[c.starts[i]:end]
}

// size returns the memory that a cached chunk retains.
func (c *chunk) size() int { return entryBytes + cap(c.text) + 4*len(c.starts) }
