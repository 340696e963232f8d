package api

import (
	"bytes"
	"encoding/json"
	"errors"
	"mime"
	"net/http"
	"strings"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/rpc"
	"github.com/slipway-ci/slipway/shared/wire"
)

// withJSONErrors gives the usual form to the errors of JSON calls that reach no interceptor:
// an unknown method, a stream, and a request that cannot be read. Their HTTP status stays.
func (a *API) withJSONErrors(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		contentType, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
		if contentType != "application/json" || r.Method != http.MethodPost || !strings.HasPrefix(r.URL.Path, ourServices) {
			next.ServeHTTP(w, r)
			return
		}
		held := &heldError{ResponseWriter: w}
		next.ServeHTTP(held, r)
		if held.status == 0 {
			return
		}
		err := held.replacement(r.URL.Path)
		if err == nil {
			w.WriteHeader(held.status)
			_, _ = w.Write(held.body.Bytes()) // the client may be gone
			return
		}
		w.Header().Del("Content-Length")
		a.refuse(fixedStatus{w, held.status}, r, err)
	})
}

// heldError passes a successful response on, and holds back a client error.
type heldError struct {
	http.ResponseWriter
	status int
	body   bytes.Buffer
}

func (h *heldError) Unwrap() http.ResponseWriter { return h.ResponseWriter }

func (h *heldError) WriteHeader(status int) {
	if status < http.StatusBadRequest || status >= http.StatusInternalServerError {
		h.ResponseWriter.WriteHeader(status)
		return
	}
	h.status = status
}

func (h *heldError) Write(p []byte) (int, error) {
	if h.status == 0 {
		return h.ResponseWriter.Write(p)
	}
	return h.body.Write(p)
}

// replacement returns the error to send instead of the held one, or nil.
func (h *heldError) replacement(procedure string) error {
	var sent struct {
		Code    connect.Code
		Message string
		Details []json.RawMessage
	}
	structured := json.Unmarshal(h.body.Bytes(), &sent) == nil
	method := ci.Cut(strings.TrimPrefix(procedure, ourServices), maxName)
	switch {
	case structured && len(sent.Details) == 0:
		return withDetail(sent.Code, sent.Message)
	case structured:
		return nil
	case h.status == http.StatusNotFound:
		return ci.Errorf(ci.Unsupported, "this server has no method %q; /openapi.json lists those of its version", method)
	case h.status == http.StatusUnsupportedMediaType && rpc.Lookup(procedure).Streams:
		return ci.Errorf(ci.Invalid, "%s is a stream; send application/connect+json, with a flag byte and a four-byte length before each message", method)
	}
	return nil
}

// withDetail returns one of the RPC library's own errors with the ErrorDetail of its code.
func withDetail(code connect.Code, message string) error {
	err := connect.NewError(code, errors.New(message))
	for _, detail := range wire.ToConnect(wire.FromConnect(err)).Details() {
		err.AddDetail(detail)
	}
	return err
}

type fixedStatus struct {
	http.ResponseWriter
	status int
}

func (f fixedStatus) WriteHeader(int) { f.ResponseWriter.WriteHeader(f.status) }
