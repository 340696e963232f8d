package backupstream

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// buffers is the number of parts in memory: one is filled while the others are sent.
	buffers = 4
	// requestTimeout bounds one request, and outageLimit all tries of one part.
	requestTimeout, outageLimit = 3 * time.Minute, 10 * time.Minute
)

// partWriter cuts a stream into parts and uploads them.
type partWriter struct {
	stream *Stream
	ctx    context.Context //nolint:containedctx // Write has no parameter for it
	cancel context.CancelCauseFunc
	free   chan []byte
	wg     sync.WaitGroup
	buffer []byte
	total  int64
}

func newPartWriter(ctx context.Context, s *Stream) *partWriter {
	w := &partWriter{stream: s, free: make(chan []byte, buffers)}
	w.ctx, w.cancel = context.WithCancelCause(ctx)
	for range buffers - 1 {
		w.free <- nil
	}
	return w
}

func (w *partWriter) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		if w.buffer == nil {
			w.buffer = make([]byte, 0, service.BackupPartSize)
		}
		n := min(len(rest), service.BackupPartSize-len(w.buffer))
		w.buffer, rest = append(w.buffer, rest[:n]...), rest[n:]
		if len(w.buffer) == service.BackupPartSize {
			if err := w.send(); err != nil {
				w.cancel(err)
				return 0, err
			}
		}
	}
	return len(p), nil
}

// send starts the upload of the buffer, and waits for a free one.
func (w *partWriter) send() error {
	part, link, err := w.stream.take(w.ctx)
	if err != nil {
		return err
	}
	data := w.buffer
	if w.total += int64(len(data)); w.total > w.stream.limit.Load() {
		return errQuota
	}
	w.wg.Go(func() {
		if err := w.stream.request(w.ctx, http.MethodPut, link, &data); err != nil {
			w.cancel(fmt.Errorf("cannot upload part %d: %w", part, err))
			return
		}
		w.stream.stored.Add(int64(len(data)))
		w.free <- data[:0]
	})
	select {
	case w.buffer = <-w.free:
		return nil
	case <-w.ctx.Done():
		return w.failure()
	}
}

func (w *partWriter) failure() error { return context.Cause(w.ctx) }

// finish returns once the bucket has every part.
func (w *partWriter) finish() error {
	if len(w.buffer) > 0 {
		if err := w.send(); err != nil {
			return err
		}
	}
	w.wg.Wait()
	return w.failure()
}

func (w *partWriter) abort() {
	w.cancel(nil)
	w.wg.Wait()
}

// partReader joins the parts of a backup.
type partReader struct {
	stream *Stream
	fetch  func(into []byte) error
	left   int64 // bytes that have not been fetched
	buffer []byte
	unread []byte
	err    error
}

func (s *Stream) fetcher(ctx context.Context) func([]byte) error {
	return func(into []byte) error {
		part, link, err := s.take(ctx)
		if err != nil {
			return err
		}
		if err = s.request(ctx, http.MethodGet, link, &into); errors.Is(err, errMissing) || errors.Is(err, errSize) {
			return fmt.Errorf("the backup is damaged: part %d %w", part, err)
		} else if err != nil {
			return fmt.Errorf("cannot download part %d: %w", part, err)
		}
		return nil
	}
}

func (r *partReader) Read(p []byte) (int, error) {
	if len(r.unread) == 0 && r.err == nil {
		if r.left <= 0 {
			return 0, io.EOF
		}
		size := min(r.left, service.BackupPartSize)
		if r.buffer == nil {
			r.buffer = make([]byte, size)
		}
		if r.err = r.fetch(r.buffer[:size]); r.err == nil {
			r.unread, r.left = r.buffer[:size], r.left-size
			r.stream.stored.Add(size)
		}
	}
	n := copy(p, r.unread)
	r.unread = r.unread[n:]
	return n, r.err
}

var (
	errMissing = errors.New("is missing from the bucket")
	errSize    = errors.New("has the wrong size")
	errQuota   = errors.New("the backup does not fit into the tenant's backup quota; delete older ones with `slipway volume rm-backup`, " +
		"lower `keep`, or ask an administrator to run `slipway tenant quota --backups`")
	errorCode = lazyregexp.New(`<Code>(\w{1,100})</Code>`)
)

// request sends data with PUT, or fills it with GET; nil data takes a part of any size. It outlasts a short outage of the store.
func (s *Stream) request(ctx context.Context, method, link string, data *[]byte) error {
	loop := retry.Loop{Backoff: retry.Spread(100*time.Millisecond, 15*time.Second), Limit: outageLimit}
	err := loop.Do(ctx, func() error { return s.requestOnce(ctx, method, link, data) })
	if withLink, ok := errors.AsType[*url.Error](err); ok {
		return withLink.Err // users read the error, and the link is a credential
	}
	return err
}

func (s *Stream) requestOnce(ctx context.Context, method, link string, buffer *[]byte) error {
	data := *buffer
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var body io.Reader
	if method == http.MethodPut {
		body = bytes.NewReader(data)
	}
	req, err := http.NewRequestWithContext(ctx, method, link, body)
	if err != nil {
		return retry.Permanent(err)
	}
	if body != nil { // the store refuses a part that was damaged on its way
		sum := md5.Sum(data)
		req.Header.Set("Content-MD5", base64.StdEncoding.EncodeToString(sum[:]))
	}
	res, err := s.client.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	switch status := res.StatusCode; {
	case status == http.StatusOK && method == http.MethodPut:
		return nil
	case status == http.StatusOK && data == nil:
		data, err = io.ReadAll(io.LimitReader(res.Body, service.BackupPartSize))
		if err == nil {
			*buffer = data
		}
		return err
	case status == http.StatusOK && res.ContentLength >= 0 && res.ContentLength != int64(len(data)):
		return retry.Permanent(errSize)
	case status == http.StatusOK:
		_, err := io.ReadFull(res.Body, data)
		return err
	case status == http.StatusNotFound && method == http.MethodGet:
		return retry.Permanent(errMissing)
	}
	text, _ := io.ReadAll(io.LimitReader(res.Body, 4<<10)) // it only adds detail
	code := http.StatusText(res.StatusCode)
	if m := errorCode.FindSubmatch(text); m != nil {
		code = string(m[1])
	}
	err = fmt.Errorf("the store answered %d %s", res.StatusCode, code)
	if res.StatusCode < 500 && res.StatusCode != http.StatusTooManyRequests && code != "RequestTimeout" && code != "BadDigest" {
		return retry.Permanent(err)
	}
	return err
}
