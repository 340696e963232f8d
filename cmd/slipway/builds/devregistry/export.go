package devregistry

import (
	"bytes"
	"context"
	"io"
	"io/fs"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Export pushes the images that an earlier release has stored in dir to another registry, whose
// repositories must share their blobs. It does not change dir, and can be repeated. It logs and
// skips content that the other registry finds invalid, and returns any other error.
func Export(ctx context.Context, dir string, to http.Handler, log *slog.Logger) error {
	entries, err := readEntries(filepath.Join(dir, "manifests.jsonl"))
	if err != nil {
		return ci.Errorf(ci.Internal, "cannot read the registry's journal in %s: %w", dir, err)
	}
	send := func(method, target, contentType string, body io.Reader) error {
		req, err := http.NewRequestWithContext(ctx, method, target, body)
		if err != nil {
			log.WarnContext(ctx, "skipping invalid content of the old registry", "target", target, "error", err)
			return nil
		}
		req.ContentLength = -1
		req.Header.Set("Content-Type", contentType)
		answer := &recorded{header: http.Header{}}
		to.ServeHTTP(answer, req)
		switch answer.status {
		case http.StatusCreated:
		case http.StatusBadRequest, http.StatusNotFound:
			log.WarnContext(ctx, "skipping invalid content of the old registry", "target", target, "answer", answer.body.String())
		default:
			return ci.Errorf(ci.Unavailable, "cannot copy %s from %s: status %d: %s", target, dir, answer.status, answer.body.String())
		}
		return nil
	}
	blobs, err := fs.Glob(os.DirFS(dir), "blobs/sha*/*")
	if err != nil {
		return err
	}
	for _, name := range blobs {
		f, err := os.Open(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		digest := filepath.Base(filepath.Dir(name)) + ":" + filepath.Base(name)
		err = send(http.MethodPost, "/v2/export/blobs/uploads/?mount="+digest+"&digest="+digest, "application/octet-stream", f)
		_ = f.Close() // it was only read
		if err != nil {
			return err
		}
	}
	for _, e := range compact(entries) {
		if err := send(http.MethodPut, "/v2/"+e.Repo+"/manifests/"+e.Ref, e.Type, bytes.NewReader(e.Manifest)); err != nil {
			return err
		}
	}
	return nil
}

// recorded is the response of the other registry.
type recorded struct {
	header http.Header
	status int
	body   bytes.Buffer
}

// Header, WriteHeader and Write implement http.ResponseWriter.
func (r *recorded) Header() http.Header { return r.header }

func (r *recorded) WriteHeader(status int) {
	if r.status == 0 {
		r.status = status
	}
}

func (r *recorded) Write(p []byte) (int, error) {
	r.WriteHeader(http.StatusOK)
	return r.body.Write(p)
}
