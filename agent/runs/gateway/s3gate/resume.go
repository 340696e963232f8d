package s3gate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"
)

// download is the body of a GetObject response. If the store's connection breaks, it requests the remaining range of
// the same object version, because a client that has received the headers cannot be asked to retry.
//
// The download fails if the store stays unavailable for Config.Patience, or responds with anything but 206 at the
// same offset and ETag.
type download struct {
	g    *Gate
	ctx  context.Context
	req  *http.Request
	c    *call
	body io.ReadCloser
	etag string
	at   int64 // offset of the next byte in the object
	end  int64 // offset after the last byte
	// last is when a byte last arrived. It bounds retries against a store that accepts requests and then drops them.
	last time.Time
}

// newDownload wraps the body of resp. It returns nil if the response cannot be resumed.
func (g *Gate) newDownload(ctx context.Context, req *http.Request, resp *http.Response, c *call) *download {
	etag := resp.Header.Get("Etag")
	if g.cfg.Patience <= 0 || c.name != "GetObject" || etag == "" || resp.ContentLength <= 0 || c.query.Has("partNumber") {
		return nil
	}
	d := &download{g: g, ctx: ctx, req: req, c: c, body: resp.Body, etag: etag, end: resp.ContentLength, last: time.Now()}
	switch resp.StatusCode {
	case http.StatusOK:
	case http.StatusPartialContent:
		first, ok := contentRange(resp)
		if !ok {
			return nil
		}
		d.at, d.end = first, first+resp.ContentLength
	default:
		return nil
	}
	return d
}

// contentRange returns the starting offset of a partial response.
func contentRange(resp *http.Response) (first int64, ok bool) {
	var last int64
	n, err := fmt.Sscanf(resp.Header.Get("Content-Range"), "bytes %d-%d/", &first, &last)
	return first, n == 2 && err == nil
}

// Read implements io.Reader.
func (d *download) Read(p []byte) (int, error) {
	for {
		if d.at == d.end {
			return 0, io.EOF
		}
		n, err := d.body.Read(p)
		if n > 0 {
			d.at, d.last = d.at+int64(n), time.Now()
			return n, nil // an error that matters recurs on the next read
		}
		if err == nil {
			continue
		}
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		if err := d.resume(err); err != nil {
			return 0, err
		}
	}
}

// resume requests the rest of the object.
func (d *download) resume(cause error) error {
	if d.ctx.Err() != nil || time.Since(d.last) > d.g.cfg.Patience {
		return cause
	}
	d.g.cfg.Log.Debug("a step's download is resumed", "key", d.c.key, "at", d.at, "error", cause)
	_ = d.body.Close()
	timer := time.NewTimer(firstPause)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-d.ctx.Done():
		return cause
	}
	req := d.req.Clone(d.ctx)
	for _, name := range []string{"If-None-Match", "If-Modified-Since", "If-Unmodified-Since"} {
		req.Header.Del(name)
	}
	req.Header.Set("Range", fmt.Sprintf("bytes=%d-%d", d.at, d.end-1))
	req.Header.Set("If-Match", d.etag)
	resp, err := d.g.send(d.ctx, req, &body{}, d.c)
	if err != nil {
		return errors.Join(cause, err)
	}
	d.body = resp.Body
	first, ok := contentRange(resp)
	if resp.StatusCode != http.StatusPartialContent || !ok || first != d.at || resp.Header.Get("Etag") != d.etag {
		return fmt.Errorf("cannot resume a download at byte %d: the store answers %s: %w", d.at, resp.Status, cause)
	}
	return nil
}

// Close closes the current response body.
func (d *download) Close() error { return d.body.Close() }
