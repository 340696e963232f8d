package forgetest

import (
	"bytes"
	"io"
	"net/http"
	"net/http/cgi"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// GitHandler serves the bare repositories below root with git's smart HTTP
// protocol, for fetch and push. It authenticates no client. env is added to git's
// environment.
func GitHandler(t testing.TB, root string, env ...string) http.Handler {
	backend := &cgi.Handler{
		Path: needs.Program(t, "git"), Args: []string{"http-backend"}, Stderr: io.Discard,
		Env: append(env, "GIT_PROJECT_ROOT="+root, "GIT_HTTP_EXPORT_ALL=1", "REMOTE_USER=user", "GIT_CONFIG_NOSYSTEM=1", "GIT_CONFIG_GLOBAL=/dev/null"),
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// CGI needs the length of the body, and git sends large pushes in chunks.
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return
		}
		r.Body, r.ContentLength, r.TransferEncoding = io.NopCloser(bytes.NewReader(body)), int64(len(body)), nil
		backend.ServeHTTP(w, r)
	})
}
