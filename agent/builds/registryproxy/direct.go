package registryproxy

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"path"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/readahead"
	"github.com/slipway-ci/slipway/shared/builds/bloblinks"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// linkStall applies to each of a part's tries.
	linkStall = 15 * time.Second
	// linkBackoff is how long layers come through a coordinator after a link has failed.
	linkBackoff = 5 * time.Minute
)

// directLayers is a transport to the coordinators that reads large layers from the bucket.
type directLayers struct {
	coordinators http.RoundTripper
	store        *http.Client // nil turns links off
	log          *slog.Logger
	failedAt     atomic.Pointer[time.Time]
}

// RoundTrip returns the response that a coordinator would send without links.
func (d *directLayers) RoundTrip(req *http.Request) (*http.Response, error) {
	dir, digest := path.Split(req.URL.Path)
	isLayer := req.Method == http.MethodGet && strings.HasSuffix(dir, "/blobs/") && strings.HasPrefix(digest, "sha256:")
	failedAt := d.failedAt.Load()
	inBackoff := failedAt != nil && time.Since(*failedAt) < linkBackoff
	if !isLayer || inBackoff || d.store == nil {
		return d.coordinators.RoundTrip(req)
	}
	offer := req.Clone(req.Context())
	offer.Header.Set(bloblinks.Header, "1")
	res, err := d.coordinators.RoundTrip(offer)
	if err != nil || res.Header.Get(bloblinks.Header) == "" {
		return res, err
	}
	links, err := bloblinks.Read(res.Body)
	_ = res.Body.Close()
	if err != nil {
		return d.coordinators.RoundTrip(req)
	}
	parts := readahead.Parts{Stall: linkStall, Open: func(ctx context.Context, part int) (io.ReadCloser, error) {
		return d.open(ctx, links[part].URL)
	}}
	res.ContentLength = 0
	for _, link := range links {
		parts.Sizes = append(parts.Sizes, link.Size)
		res.ContentLength += link.Size
	}
	res.Header.Del(bloblinks.Header)
	res.Header.Set("Content-Length", strconv.FormatInt(res.ContentLength, 10))
	res.Body = readahead.Pipe(req.Context(), func(ctx context.Context, w io.Writer) error { return d.copyLayer(ctx, w, req, parts) })
	return res, nil
}

func (d *directLayers) copyLayer(ctx context.Context, w io.Writer, req *http.Request, parts readahead.Parts) error {
	sum := sha256.New()
	w = io.MultiWriter(w, sum)
	written, err := parts.Copy(ctx, w)
	if err != nil && ctx.Err() == nil {
		d.failedAt.Store(new(time.Now()))
		d.log.WarnContext(ctx, "cannot read a layer from the bucket; pulling through a coordinator", "for", linkBackoff, "error", err)
		err = d.copyFromCoordinator(ctx, w, req, written)
	}
	if err != nil || fmt.Sprintf("sha256:%x", sum.Sum(nil)) == path.Base(req.URL.Path) {
		return err
	}
	d.failedAt.Store(new(time.Now()))
	d.log.WarnContext(ctx, "a layer from the bucket does not match its digest; pulling through a coordinator", "for", linkBackoff, "path", req.URL.Path)
	// The mirror replaces a damaged copy once it has read it itself. The engine disconnects meanwhile.
	repair, cancel := context.WithTimeout(context.WithoutCancel(ctx), linkBackoff)
	defer cancel()
	_ = d.copyFromCoordinator(repair, io.Discard, req, 0)
	return errors.New("the stored layer does not match its digest")
}

func (d *directLayers) open(ctx context.Context, link string) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, link, nil)
	if err != nil {
		return nil, ci.Errorf(ci.Invalid, "the link is invalid")
	}
	res, err := d.store.Do(req)
	withLink, ok := errors.AsType[*url.Error](err)
	if ok {
		err = withLink.Err // the link is a credential
	}
	if err != nil {
		return nil, err
	}
	if res.StatusCode != http.StatusOK {
		_ = res.Body.Close()
		return nil, ci.Errorf(kindOfStatus(res.StatusCode), "the bucket answered %s", res.Status)
	}
	return res.Body, nil
}

// kindOfStatus returns ci.Unavailable if the same link may work in another try.
func kindOfStatus(status int) ci.Kind {
	switch {
	case status >= http.StatusInternalServerError, status == http.StatusTooManyRequests, status == http.StatusRequestTimeout:
		return ci.Unavailable
	case status == http.StatusNotFound:
		return ci.NotFound
	}
	return ci.Forbidden
}

func (d *directLayers) copyFromCoordinator(ctx context.Context, w io.Writer, req *http.Request, offset int64) error {
	req = req.Clone(ctx)
	want := http.StatusOK
	if offset > 0 {
		req.Header.Set("Range", fmt.Sprintf("bytes=%d-", offset))
		want = http.StatusPartialContent
	}
	res, err := d.coordinators.RoundTrip(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode != want {
		return fmt.Errorf("the coordinator answered %s", res.Status)
	}
	_, err = io.Copy(w, res.Body)
	return err
}
