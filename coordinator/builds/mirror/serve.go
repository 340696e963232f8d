package mirror

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/builds/bloblinks"
	"github.com/slipway-ci/slipway/shared/builds/mirrorref"
	"github.com/slipway-ci/slipway/shared/ci"
)

// partTimeout is the time in which a client must receive one part, including its download.
const partTimeout = 10 * time.Minute

var errDamaged = errors.New("the stored content does not match its digest, and has been deleted")

// ServeHTTP serves mirrorref.NodePath to agents. They treat every error alike, and pass none of its text on.
func (m *Mirror) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	res := &response{ResponseWriter: w, status: http.StatusOK, result: "ok"}
	err := m.serve(res, r)
	switch {
	case err == nil:
		m.requests.Add(res.result)
		return
	case notFound(err):
		m.requests.Add("refused")
	case r.Context().Err() == nil:
		m.requests.Add("error")
		m.cfg.Log.InfoContext(r.Context(), "the image mirror cannot serve a request", "path", r.URL.Path, "error", err)
	}
	if res.started {
		panic(http.ErrAbortHandler)
	}
	clear(w.Header())
	http.NotFound(w, r)
}

// response delays its status until there is content, so that an earlier failure can still be a 404.
type response struct {
	http.ResponseWriter
	status  int
	started bool
	result  string // for the metric
}

func (r *response) Write(p []byte) (int, error) {
	if !r.started {
		r.started = true
		r.WriteHeader(r.status)
	}
	return r.ResponseWriter.Write(p)
}

func (m *Mirror) serve(w *response, r *http.Request) error {
	err := m.cfg.Admit(r)
	if err != nil {
		return err
	}
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		return ci.Errorf(ci.NotFound, "the mirror is read-only")
	}
	of, err := parseObject(strings.TrimPrefix(r.URL.Path, mirrorref.NodePath))
	if err != nil {
		return err
	}
	from, err := m.source(of.Registry)
	if err != nil {
		return err
	}
	g, err := m.authorize(r.Context(), from, of)
	if err != nil {
		return err
	}
	granted := from.content(of, g.descriptor)
	used := g.renewed || r.Method == http.MethodGet // a host that has the image sends only HEAD
	if of.Kind == manifests && used {
		m.completeLater(from, granted)
	}
	h := w.Header()
	if g.superseded {
		mirrorref.SetSuperseded(h)
	}
	if g.outage != nil && of.byTag() {
		w.result = "stale"
		mirrorref.SetWarning(h, fmt.Sprintf("%s, and the cluster's mirror last checked the tag at %s",
			summary(of.Registry, g.outage), g.Checked.UTC().Format(time.RFC3339)))
	}
	offset := resumeAt(r, g.Size)
	if offset > 0 {
		w.status = http.StatusPartialContent
		h.Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", offset, g.Size-1, g.Size))
	}
	h.Set("Docker-Content-Digest", g.Digest)
	h.Set("Content-Type", g.MediaType)
	h.Set("Content-Length", strconv.FormatInt(g.Size-offset, 10))
	if r.Method == http.MethodHead {
		return nil
	}
	if bloblinks.Wanted(r, g.Size) {
		links := m.links(r.Context(), granted)
		if links != nil {
			bloblinks.Write(w, links)
			return nil
		}
	}
	return m.send(r.Context(), w, granted, offset)
}

// links returns the links to the parts of some content, or nil if its download has not finished.
func (m *Mirror) links(ctx context.Context, c content) (links []bloblinks.Link) {
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	dir := m.contentDir(c.Endpoint, c.Version)
	_, err := m.cfg.Bucket.Stat(ctx, partKey(dir, (c.Size-1)/partSize))
	if err != nil {
		return nil
	}
	for at := int64(0); at < c.Size; at += partSize {
		url, err := m.cfg.Bucket.URL(ctx, partKey(dir, at/partSize), bloblinks.Lifetime)
		if err != nil {
			return nil
		}
		links = append(links, bloblinks.Link{URL: url, Size: min(partSize, c.Size-at)})
	}
	m.markUsed(ctx, dir)
	return links
}

// resumeAt returns the start of a range that runs to the end. HTTP lets a server ignore any other range.
func resumeAt(r *http.Request, size int64) int64 {
	first, last, _ := strings.Cut(strings.TrimPrefix(r.Header.Get("Range"), "bytes="), "-")
	offset, err := strconv.ParseInt(first, 10, 64)
	toEnd := last == "" || last == strconv.FormatInt(size-1, 10)
	if err != nil || !toEnd || offset >= size || r.Method != http.MethodGet {
		return 0
	}
	return offset
}

// send copies content from the bucket, and has missing parts downloaded. Clients verify digests themselves,
// but only the mirror can replace a damaged copy.
func (m *Mirror) send(ctx context.Context, w *response, c content, offset int64) error {
	dir := m.contentDir(c.Endpoint, c.Version)
	m.markUsed(ctx, dir)
	hash := sha256.New()
	var err error
	for at := offset; at < c.Size && err == nil; at += partSize - at%partSize {
		_ = http.NewResponseController(w.ResponseWriter).SetWriteDeadline(time.Now().Add(partTimeout)) // a writer may have none
		err = m.sendPart(ctx, io.MultiWriter(hash, w), c, at)
	}
	short := err == io.EOF //nolint:errorlint // io.CopyN's own; a wrapped one is a broken connection
	altered := err == nil && offset == 0 && fmt.Sprintf("sha256:%x", hash.Sum(nil)) != c.Version
	if short || altered {
		m.discard(ctx, dir)
		return errDamaged
	}
	return err
}

// sendPart copies from an offset of the content to the end of that part.
func (m *Mirror) sendPart(ctx context.Context, w io.Writer, c content, offset int64) error {
	ctx, cancel := context.WithTimeout(ctx, partTimeout)
	defer cancel()
	part := offset / partSize
	skip := offset % partSize
	key := partKey(m.contentDir(c.Endpoint, c.Version), part)
	body, err := m.cfg.Bucket.Get(ctx, key, skip, -1)
	if notFound(err) {
		err = m.fill(ctx, want{content: c, Part: part})
		if err == nil {
			body, err = m.cfg.Bucket.Get(ctx, key, skip, -1)
		}
	}
	if err != nil {
		return err
	}
	defer body.Close()
	_, err = io.CopyN(w, body, min(partSize-skip, c.Size-offset))
	return err
}
