package registry

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/opencontainers/go-digest"

	"github.com/slipway-ci/slipway/shared/builds/bloblinks"
	"github.com/slipway-ci/slipway/shared/ci"
)

// blob returns a blob's record. All repositories of a space share its blobs.
func (s space) blob(ctx context.Context, d digest.Digest) (content, error) {
	var b content
	err := s.readJSON(ctx, dirBlobs+digestKey(d), &b)
	if notFound(err) {
		err = refusal(ci.NotFound, codeBlobUnknown, "tenant %s has no blob %s", s.tenant.ID, d)
	}
	return b, err
}

// reuseBlob returns a blob that the caller will not upload because it exists, and keeps it
// until the caller's manifest arrives.
func (p repository) reuseBlob(ctx context.Context, d digest.Digest) (content, error) {
	if _, err := p.blob(ctx, d); err != nil {
		return content{}, err
	}
	if err := p.useBlob(ctx, d); err != nil {
		return content{}, err
	}
	return p.blob(ctx, d)
}

func (c *call) getBlob() error {
	ctx, head := c.r.Context(), c.r.Method == http.MethodHead
	d, err := parseDigest(c.route.last)
	if err != nil {
		return err
	}
	find := c.blob
	if head && c.mayPush() {
		find = c.reuseBlob
	}
	b, err := find(ctx, d)
	if err != nil {
		return err
	}
	h := c.w.Header()
	offset, n, partial := parseRange(c.r.Header.Get("Range"), b.Size)
	status := http.StatusOK
	switch {
	case partial && n == 0:
		h.Set("Content-Range", fmt.Sprintf("bytes */%d", b.Size))
		return refusal(ci.Invalid, codeRange, "the range is outside the blob, which has %d bytes", b.Size)
	case partial:
		h.Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", offset, offset+n-1, b.Size))
		status = http.StatusPartialContent
	}
	h.Set("Content-Type", "application/octet-stream")
	h.Set("Content-Length", strconv.FormatInt(n, 10))
	h.Set("Docker-Content-Digest", d.String())
	h.Set("Accept-Ranges", "bytes")
	if head || n == 0 {
		c.w.WriteHeader(status)
		return nil
	}
	if bloblinks.Wanted(c.r, b.Size) {
		links := c.links(ctx, b)
		if links != nil {
			bloblinks.Write(c.w, links)
			return nil
		}
	}
	return c.copyParts(ctx, c.w, b.parts(offset, n), func() {
		c.setDeadline(transferTimeout)
		if !c.responding {
			c.responding = true
			c.w.WriteHeader(status)
		}
	})
}

// links returns the links to a blob's parts, or nil if the store cannot sign them.
func (s space) links(ctx context.Context, b content) (links []bloblinks.Link) {
	for _, p := range b.parts(0, b.Size) {
		url, err := s.cfg.Bucket.URL(ctx, s.prefix+p.key, bloblinks.Lifetime)
		if err != nil {
			return nil
		}
		links = append(links, bloblinks.Link{URL: url, Size: p.size})
	}
	return links
}

// parseRange returns the bytes that a Range header selects, with n zero if it cannot be satisfied.
// It ignores a header that is malformed or has several ranges, as HTTP allows.
func parseRange(header string, size int64) (offset, n int64, partial bool) {
	spec, isBytes := strings.CutPrefix(header, "bytes=")
	from, to, isRange := strings.Cut(spec, "-")
	first, firstErr := strconv.ParseUint(from, 10, 63)
	last, lastErr := strconv.ParseUint(to, 10, 63)
	switch {
	case !isBytes || !isRange || size == 0:
		return 0, size, false
	case from == "" && lastErr == nil:
		n = min(int64(last), size)
		return size - n, n, true
	case firstErr != nil || to != "" && lastErr != nil:
		return 0, size, false
	case int64(first) >= size || to != "" && last < first:
		return 0, 0, true
	case to == "":
		return int64(first), size - int64(first), true
	}
	return int64(first), min(int64(last), size-1) - int64(first) + 1, true
}

func (c *call) deleteBlob() error {
	d, err := parseDigest(c.route.last)
	if err != nil {
		return err
	}
	if err := c.removeBlob(c.r.Context(), d); err != nil {
		return err
	}
	c.w.WriteHeader(http.StatusAccepted)
	return nil
}
