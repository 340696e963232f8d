package registry

import (
	"context"
	"errors"
	"io"
	"strconv"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// partSize is the size of every part of a segment but the last. Stored blobs depend on it.
	partSize = 8 << 20
	// parallelParts is how many parts of one request are written to the bucket concurrently.
	parallelParts = 4
	// maxSegments bounds the chunks of one upload.
	maxSegments = 10_000
)

var buffers = sync.Pool{New: func() any { return new([partSize]byte) }}

// content locates the bytes of a blob or of an unfinished upload.
type content struct {
	Upload   string
	Size     int64
	Segments []segment
}

// segment is the body of one request. Its ID is unique, so no request overwrites another's parts.
type segment struct {
	ID   string
	Size int64
}

type part struct {
	key          string
	offset, size int64
}

func partKey(upload, segment string, n int64) string {
	return dirData + upload + "_" + segment + "_" + strconv.FormatInt(n, 10)
}

// parts returns the pieces of objects that hold n bytes from an offset.
func (c content) parts(offset, n int64) (list []part) {
	for _, s := range c.Segments {
		for offset < s.Size && n > 0 {
			within := offset % partSize
			size := min(partSize-within, s.Size-offset, n)
			list = append(list, part{partKey(c.Upload, s.ID, offset/partSize), within, size})
			offset, n = offset+size, n-size
		}
		offset -= s.Size
	}
	return list
}

func (c content) keys() (keys []string) {
	for _, p := range c.parts(0, c.Size) {
		keys = append(keys, p.key)
	}
	return keys
}

// writeSegment stores a stream and copies it to hash. It calls progress before each part.
// After an error, nothing of the stream remains.
func (s space) writeSegment(ctx context.Context, upload string, body io.Reader, hash io.Writer, progress func()) (segment, error) {
	seg, acct := segment{ID: id.New()}, s.account(s)
	group, writing := errgroup.WithContext(ctx)
	group.SetLimit(parallelParts)
	var keys []string
	var err error
	for full := true; full && err == nil; {
		if err = acct.acquireBuffer(writing); err != nil {
			break
		}
		buffer := buffers.Get().(*[partSize]byte)
		release := func() {
			buffers.Put(buffer)
			acct.buffers.Release(1)
		}
		progress()
		var data []byte
		data, err = fill(buffer[:], io.TeeReader(body, hash))
		full = len(data) == partSize
		key := partKey(upload, seg.ID, int64(len(keys)))
		if err == nil && len(data) > 0 {
			err = s.reserve(writing, key, int64(len(data)))
		}
		if err != nil || len(data) == 0 {
			release()
			break
		}
		keys, seg.Size = append(keys, key), seg.Size+int64(len(data))
		group.Go(func() error {
			defer release()
			defer s.settle(key)
			// A canceled write could reach the bucket after the cleanup below.
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), transferTimeout)
			defer cancel()
			return s.write(ctx, key, data)
		})
	}
	if failed := group.Wait(); failed != nil {
		err = failed
	}
	if err != nil {
		s.discardData(ctx, keys)
	}
	return seg, err
}

// fill reads until the buffer is full or the stream ends. Unlike io.ReadFull, it distinguishes
// the end of a body from a broken connection.
func fill(buffer []byte, r io.Reader) ([]byte, error) {
	for n := 0; n < len(buffer); {
		read, err := r.Read(buffer[n:])
		n += read
		if errors.Is(err, io.EOF) {
			return buffer[:n], nil
		}
		if err != nil {
			return nil, refusal(ci.Invalid, codeUploadInvalid, "the upload was interrupted: %w", err)
		}
	}
	return buffer, nil
}

func (s space) discardData(ctx context.Context, keys []string) {
	if len(keys) > 0 {
		s.discard(ctx, keys...)
		s.account(s).invalidate()
	}
}

// copyParts writes parts to w. It opens each part while it copies the previous one, which hides
// the bucket's latency. It calls progress before each part.
func (s space) copyParts(ctx context.Context, w io.Writer, parts []part, progress func()) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	opened := make(chan io.ReadCloser)
	var opener errgroup.Group
	opener.Go(func() error {
		defer close(opened)
		for _, p := range parts {
			r, err := s.cfg.Bucket.Get(ctx, s.prefix+p.key, p.offset, p.size)
			if err != nil {
				return storeError(err)
			}
			opened <- r
		}
		return nil
	})
	var err error
	buffer, next := make([]byte, 128<<10), 0
	for r := range opened {
		if err == nil {
			progress()
			var n int64
			// The wrapper hides ReadFrom, which would use a smaller buffer.
			n, err = io.CopyBuffer(struct{ io.Writer }{w}, r, buffer)
			if p := parts[next]; err == nil && n != p.size {
				err = ci.Errorf(ci.Internal, "the registry's object %s is truncated", s.prefix+p.key)
			}
		}
		if err != nil {
			cancel()
		}
		_ = r.Close() // it was only read
		next++
	}
	if failed := opener.Wait(); err == nil {
		err = failed
	}
	return err
}
