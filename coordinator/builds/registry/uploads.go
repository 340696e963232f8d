package registry

import (
	"context"
	"crypto/sha256"
	"encoding"
	"encoding/json"
	"fmt"
	"hash"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
)

// uploadTimeout is how long an upload may be idle between requests. It is well below
// gracePeriod, so an upload that can continue is never collected.
const uploadTimeout = 30 * time.Minute

// upload is the record of an unfinished blob.
type upload struct {
	Content content
	Repo    string
	Holder  string
	Hash    []byte // state of SHA-256 after Content
	Updated time.Time
}

func (u *upload) key() string { return dirUploads + u.Content.Upload }

func (u *upload) hash() (hash.Hash, error) {
	h := sha256.New()
	if u.Hash == nil {
		return h, nil
	}
	return h, h.(encoding.BinaryUnmarshaler).UnmarshalBinary(u.Hash)
}

func (c *call) startUpload() error {
	ctx, query := c.r.Context(), c.r.URL.Query()
	if c.route.last != "" {
		return refusal(ci.Invalid, codeMethod, "continue an upload with PATCH or PUT")
	}
	if query.Has("mount") {
		d, err := parseDigest(query.Get("mount"))
		if err != nil {
			return err
		}
		// The source repository is irrelevant: only the caller's own space is searched.
		if _, err = c.reuseBlob(ctx, d); err == nil {
			c.blobCreated(d)
		}
		if !notFound(err) {
			return err
		}
	}
	u := &upload{Content: content{Upload: id.New()}, Repo: c.repo, Holder: c.caller.holder()}
	if query.Has("digest") {
		return c.finish(u)
	}
	if err := c.reserve(ctx, u.key(), 1); err != nil {
		return err
	}
	defer c.settle(u.key())
	return c.saveUpload(u)
}

func (c *call) saveUpload(u *upload) error {
	u.Updated = time.Now()
	if err := c.writeJSON(c.r.Context(), u.key(), u); err != nil {
		return err
	}
	c.describeUpload(u)
	c.w.WriteHeader(http.StatusAccepted)
	return nil
}

func (c *call) describeUpload(u *upload) {
	c.setLocation("blobs/uploads/" + u.Content.Upload)
	c.w.Header().Set("Docker-Upload-UUID", u.Content.Upload)
	c.w.Header().Set("Range", fmt.Sprintf("0-%d", max(u.Content.Size-1, 0)))
}

func (c *call) loadUpload() (*upload, error) {
	unknown := refusal(ci.NotFound, codeUploadUnknown, "the upload does not exist, has ended or was idle for %s; push again", uploadTimeout)
	if !id.Valid(c.route.last) {
		return nil, unknown
	}
	u := &upload{}
	err := c.readJSON(c.r.Context(), dirUploads+c.route.last, u)
	if notFound(err) || err == nil && (u.Repo != c.repo || u.Holder != c.caller.holder() || time.Since(u.Updated) > uploadTimeout) {
		return nil, unknown
	}
	return u, err
}

func (c *call) getUpload() error {
	u, err := c.loadUpload()
	if err != nil {
		return err
	}
	c.describeUpload(u)
	c.w.WriteHeader(http.StatusNoContent)
	return nil
}

func (c *call) patchUpload() error {
	u, err := c.loadUpload()
	if err != nil {
		return err
	}
	if err := c.appendBody(u); err != nil {
		return err
	}
	return c.saveUpload(u)
}

// appendBody stores the request's body and adds it to u.
func (c *call) appendBody(u *upload) error {
	ctx := c.r.Context()
	length, err := chunkLength(c.r.Header.Get("Content-Range"), u.Content.Size)
	if err != nil {
		c.describeUpload(u)
		return err
	}
	if c.r.ContentLength == 0 && length <= 0 {
		return nil
	}
	if len(u.Content.Segments) >= maxSegments {
		return refusal(ci.Invalid, codeUploadInvalid, "an upload can have at most %d chunks; use larger ones", maxSegments)
	}
	h, err := u.hash()
	if err != nil {
		return err
	}
	seg, err := c.writeSegment(ctx, u.Content.Upload, c.r.Body, h, func() { c.setDeadline(transferTimeout) })
	if err != nil {
		return err
	}
	if length >= 0 && seg.Size != length {
		c.discardData(ctx, content{u.Content.Upload, seg.Size, []segment{seg}}.keys())
		return refusal(ci.Invalid, codeUploadInvalid, "the chunk has %d bytes, but its Content-Range has %d", seg.Size, length)
	}
	if seg.Size > 0 {
		u.Content.Segments = append(u.Content.Segments, seg)
		u.Content.Size += seg.Size
	}
	u.Hash, err = h.(encoding.BinaryMarshaler).MarshalBinary()
	return err
}

// chunkLength checks that a Content-Range continues an upload. It returns -1 without the header.
func chunkLength(header string, uploaded int64) (int64, error) {
	if header == "" {
		return -1, nil
	}
	from, to, _ := strings.Cut(header, "-")
	first, firstErr := strconv.ParseInt(from, 10, 62)
	last, lastErr := strconv.ParseInt(to, 10, 62)
	if firstErr != nil || lastErr != nil || first != uploaded || last < first-1 {
		return 0, refusal(ci.Invalid, codeUploadRange, "the Content-Range %q does not continue the upload; expected %d-END",
			ci.Cut(header, 100), uploaded)
	}
	return last - first + 1, nil
}

func (c *call) finishUpload() error {
	u, err := c.loadUpload()
	if err != nil {
		return err
	}
	return c.finish(u)
}

// finish appends the request's body, verifies the digest and commits the blob.
func (c *call) finish(u *upload) error {
	ctx := c.r.Context()
	want, err := parseDigest(c.r.URL.Query().Get("digest"))
	if err != nil {
		return err
	}
	if err := c.appendBody(u); err != nil {
		return err
	}
	got, err := c.digestOf(u, want.Algorithm())
	if err != nil {
		return err
	}
	if err := c.endUpload(ctx, u); err != nil {
		return err
	}
	if got != want {
		c.discardData(ctx, u.Content.keys())
		return refusal(ci.Invalid, codeDigestInvalid, "the %d uploaded bytes have the digest %s, not %s", u.Content.Size, got, want)
	}
	if err := c.commitBlob(ctx, want, u.Content); err != nil {
		return err
	}
	c.blobCreated(want)
	return nil
}

// digestOf reads the upload again for any algorithm but SHA-256, because clients name it only at the end.
func (c *call) digestOf(u *upload, algorithm digest.Algorithm) (digest.Digest, error) {
	if algorithm == digest.SHA256 {
		h, err := u.hash()
		return digest.NewDigest(algorithm, h), err
	}
	h := algorithm.Hash()
	err := c.copyParts(c.r.Context(), h, u.Content.parts(0, u.Content.Size), func() { c.setDeadline(transferTimeout) })
	return digest.NewDigest(algorithm, h), err
}

// endUpload succeeds once for an upload. Otherwise a cancellation or a second commit could delete
// the parts of a committed blob.
func (s space) endUpload(ctx context.Context, u *upload) error {
	first, err := s.create(ctx, u.key()+"_end", []byte(id.New()))
	if err != nil {
		return err
	}
	if !first {
		return refusal(ci.NotFound, codeUploadUnknown, "another request has ended the upload")
	}
	s.discard(ctx, u.key())
	return nil
}

// commitBlob makes uploaded parts a blob by writing its record. An existing blob stays as it is.
func (p repository) commitBlob(ctx context.Context, d digest.Digest, parts content) error {
	if err := p.useBlob(ctx, d); err != nil {
		return err
	}
	record, err := json.Marshal(parts)
	if err != nil {
		return err
	}
	created, err := p.create(ctx, dirBlobs+digestKey(d), record)
	if err == nil && !created {
		p.discardData(ctx, parts.keys())
	}
	return err
}

func (c *call) blobCreated(d digest.Digest) {
	c.setLocation("blobs/" + d.String())
	c.w.Header().Set("Docker-Content-Digest", d.String())
	c.w.WriteHeader(http.StatusCreated)
}

func (c *call) cancelUpload() error {
	u, err := c.loadUpload()
	if err != nil {
		return err
	}
	if err := c.endUpload(c.r.Context(), u); err != nil {
		return err
	}
	c.discardData(c.r.Context(), u.Content.keys())
	c.w.WriteHeader(http.StatusNoContent)
	return nil
}
