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

	"github.com/slipway-ci/slipway/internal/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// What a client has sent is kept in memory up to here, then in a file, then,
	// when its attempt has no more room, not at all: such a request is not sent a
	// second time.
	keepInMemory = 64 << 10
	firstPause   = 20 * time.Millisecond
	longestPause = time.Second
)

// send asks the store, again and again while it does not answer: it may be
// about to come back, and few clients wait as long.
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
		if lost := again(req); lost != nil {
			return nil, errors.Join(refuse(http.StatusServiceUnavailable, "ServiceUnavailable",
				"The object store became unavailable during this upload. Only %d MiB of a step's concurrent uploads are buffered for a retry, and this upload exceeded that: send it again. A multipart upload repeats only the failed part.", g.cfg.SpoolLimit>>20), lost, err)
		}
		g.cfg.Log.Debug("a step's S3 request waits for the store", "operation", c.name, "key", c.key, "error", err)
		if !retry.Pause(ctx, pause) {
			return nil, err
		}
	}
}

// again gives a request its body once more, where that is possible.
func again(req *http.Request) error {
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

// replay hands out a body any number of times while it still arrives: what was
// read once is kept. A transport may go on to read for a request that it has
// given up, so each reader has a turn, and only the last one counts.
type replay struct {
	dir    string
	room   *atomic.Int64 // for what is kept of all bodies of the attempt
	over   atomic.Bool
	mu     sync.Mutex
	src    io.Reader
	length int64
	turn   int
	memory bytes.Buffer
	file   *os.File
	kept   int64 // bytes that can be read again
	taken  int64 // bytes read from src
}

func newReplay(src io.Reader, length int64, dir string, room *atomic.Int64) *replay {
	return &replay{dir: dir, room: room, src: src, length: length}
}

// next returns a reader from the beginning, in place of all earlier ones.
func (r *replay) next() (io.ReadCloser, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.kept < r.taken {
		return nil, errNotKept
	}
	r.turn++
	return io.NopCloser(&replayed{r: r, turn: r.turn}), nil
}

// keep takes what was just read. Where it cannot, the request goes on all the same.
func (r *replay) keep(p []byte) {
	n := int64(len(p))
	if r.kept < r.taken-n {
		return
	}
	err := errNotKept
	switch left := r.room.Add(-n); {
	case r.over.Load() || left < 0:
	case r.file == nil && r.kept+n <= keepInMemory:
		r.memory.Write(p)
		err = nil
	default:
		if err = r.spill(); err == nil {
			_, err = r.file.WriteAt(p, r.kept)
		}
	}
	if err != nil {
		r.room.Add(n)
		r.free()
		return
	}
	r.kept += n
}

// spill goes over from memory to a file without a name.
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
		_ = r.file.Close() // it has no name any more
		r.file = nil
	}
	r.room.Add(r.kept)
	r.memory, r.kept = bytes.Buffer{}, 0
}

// close frees what is kept. It does not wait for a reader, which may stand
// still as long as the client does; such a one frees it later.
func (r *replay) close() {
	r.over.Store(true)
	if r.mu.TryLock() {
		r.free()
		r.mu.Unlock()
	}
}

// replayed reads from the beginning.
type replayed struct {
	r    *replay
	turn int
	at   int64
}

// Read implements io.Reader.
func (d *replayed) Read(p []byte) (int, error) {
	r := d.r
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.turn != d.turn || r.over.Load():
		r.freeIfOver()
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
	r.freeIfOver()
	return n, err
}

func (r *replay) readKept(p []byte, at int64) (int, error) {
	if r.file == nil {
		return copy(p, r.memory.Bytes()[at:]), nil
	}
	return r.file.ReadAt(p, at)
}

func (r *replay) freeIfOver() {
	if r.over.Load() {
		r.free()
	}
}
