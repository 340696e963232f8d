package s3gate

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// keepInMemory is how much of a body is buffered in memory. A larger body moves to a file. If the attempt's spool
	// quota runs out, the buffer is dropped and the request cannot be retried.
	keepInMemory = 64 << 10
	firstPause   = 20 * time.Millisecond
	longestPause = time.Second
)

// send sends a request and retries for up to Config.Patience while the store is unavailable. The store may be
// restarting, and few clients retry for that long.
func (g *Gate) send(ctx context.Context, req *http.Request, data *body, c *call) (*http.Response, error) {
	delays := retry.Backoff{Initial: firstPause, Max: longestPause}
	var until time.Time
	for {
		resp, err := g.cfg.Upstream.Do(ctx, req)
		if err == nil || ctx.Err() != nil || data.failure() != nil || ci.KindOf(err) != ci.Unavailable {
			return resp, err
		}
		if until.IsZero() {
			until = time.Now().Add(g.cfg.Patience)
		}
		pause := delays.Next()
		if time.Now().Add(pause).After(until) {
			return nil, err
		}
		if lost := rewindBody(req); lost != nil {
			return nil, errors.Join(refuse(http.StatusServiceUnavailable, "ServiceUnavailable",
				"The object store became unavailable during this upload. Only %d MiB of a step's concurrent uploads are buffered for a retry, and this upload exceeded that: send it again. A multipart upload repeats only the failed part.", g.cfg.SpoolLimit>>20), lost, err)
		}
		g.cfg.Log.Debug("a step's S3 request waits for the store", "operation", c.name, "key", c.key, "error", err)
		if !retry.Pause(ctx, pause) {
			return nil, err
		}
	}
}

// rewindBody resets a request's body for a retry. It fails if the body was not buffered.
func rewindBody(req *http.Request) error {
	if req.Body == nil || req.Body == http.NoBody {
		return nil
	}
	if req.GetBody == nil {
		return errNotKept
	}
	body, err := req.GetBody()
	if err != nil {
		return err
	}
	req.Body = body
	return nil
}

var (
	errStale   = errors.New("the request was sent again")
	errNotKept = errors.New("the request body cannot be replayed, because its start was not buffered")
)

// replay buffers a body as it arrives, so that it can be read again. A transport may keep reading the body of an
// abandoned request, so each reader has a generation and only the latest is valid.
type replay struct {
	dir        string
	quota      *atomic.Int64 // remaining spool bytes, shared by the attempt's requests
	closed     atomic.Bool
	mu         sync.Mutex
	src        io.Reader
	length     int64
	generation int
	memory     bytes.Buffer
	file       *os.File
	kept       int64 // bytes that can be read again
	taken      int64 // bytes read from src
}

func newReplay(src io.Reader, length int64, dir string, quota *atomic.Int64) *replay {
	return &replay{dir: dir, quota: quota, src: src, length: length}
}

// next returns a reader from the beginning, in place of all earlier ones.
func (r *replay) next() (io.ReadCloser, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.kept < r.taken {
		return nil, errNotKept
	}
	r.generation++
	return io.NopCloser(&replayReader{r: r, generation: r.generation}), nil
}

// keep buffers the bytes just read. If that fails, the request continues but cannot be retried.
func (r *replay) keep(p []byte) {
	n := int64(len(p))
	if r.kept < r.taken-n {
		return
	}
	err := errNotKept
	switch left := r.quota.Add(-n); {
	case r.closed.Load() || left < 0:
	case r.file == nil && r.kept+n <= keepInMemory:
		r.memory.Write(p)
		err = nil
	default:
		if err = r.spill(); err == nil {
			_, err = r.file.WriteAt(p, r.kept)
		}
	}
	if err != nil {
		r.quota.Add(n)
		r.free()
		return
	}
	r.kept += n
}

// spill moves the buffer from memory to an unlinked file.
func (r *replay) spill() error {
	if r.file != nil {
		return nil
	}
	f, err := os.CreateTemp(r.dir, "s3-body-*")
	if err != nil {
		return err
	}
	r.file = f
	if err := os.Remove(f.Name()); err != nil {
		return err
	}
	_, err = f.Write(r.memory.Bytes())
	r.memory = bytes.Buffer{}
	return err
}

func (r *replay) free() {
	if r.file != nil {
		_ = r.file.Close() // already unlinked
		r.file = nil
	}
	r.quota.Add(r.kept)
	r.memory, r.kept = bytes.Buffer{}, 0
}

// close frees the buffer. It does not wait for an active reader, which a stalled client can block. That reader frees
// the buffer when it returns.
func (r *replay) close() {
	r.closed.Store(true)
	if r.mu.TryLock() {
		r.free()
		r.mu.Unlock()
	}
}

// replayReader reads a replay from the beginning.
type replayReader struct {
	r          *replay
	generation int
	at         int64
}

// Read implements io.Reader.
func (d *replayReader) Read(p []byte) (int, error) {
	r := d.r
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.generation != d.generation || r.closed.Load():
		r.freeIfClosed()
		return 0, errStale
	case d.at == r.length:
		return 0, io.EOF
	case d.at < r.kept:
		n, err := r.readKept(p[:min(int64(len(p)), r.kept-d.at)], d.at)
		d.at += int64(n)
		return n, err
	case d.at < r.taken:
		return 0, errNotKept
	}
	n, err := r.src.Read(p)
	r.taken += int64(n)
	d.at += int64(n)
	if n > 0 {
		r.keep(p[:n])
	}
	r.freeIfClosed()
	return n, err
}

func (r *replay) readKept(p []byte, at int64) (int, error) {
	if r.file == nil {
		return copy(p, r.memory.Bytes()[at:]), nil
	}
	return r.file.ReadAt(p, at)
}

func (r *replay) freeIfClosed() {
	if r.closed.Load() {
		r.free()
	}
}
