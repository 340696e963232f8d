package registry

import (
	"encoding/json"
	"errors"
	"net/http"

	"github.com/slipway-ci/slipway/shared/ci"
)

// code is an error code of the distribution specification, with its HTTP status.
type code struct {
	name   string
	status int
}

var (
	codeBlobUnknown         = code{"BLOB_UNKNOWN", http.StatusNotFound}
	codeUploadUnknown       = code{"BLOB_UPLOAD_UNKNOWN", http.StatusNotFound}
	codeUploadInvalid       = code{"BLOB_UPLOAD_INVALID", http.StatusBadRequest}
	codeUploadRange         = code{"BLOB_UPLOAD_INVALID", http.StatusRequestedRangeNotSatisfiable}
	codeRange               = code{"SIZE_INVALID", http.StatusRequestedRangeNotSatisfiable}
	codeDigestInvalid       = code{"DIGEST_INVALID", http.StatusBadRequest}
	codeManifestBlobUnknown = code{"MANIFEST_BLOB_UNKNOWN", http.StatusBadRequest}
	codeManifestInvalid     = code{"MANIFEST_INVALID", http.StatusBadRequest}
	codeManifestTooLarge    = code{"MANIFEST_INVALID", http.StatusRequestEntityTooLarge}
	codeManifestUnknown     = code{"MANIFEST_UNKNOWN", http.StatusNotFound}
	codeNameInvalid         = code{"NAME_INVALID", http.StatusBadRequest}
	codeNameUnknown         = code{"NAME_UNKNOWN", http.StatusNotFound}
	codeMethod              = code{"UNSUPPORTED", http.StatusMethodNotAllowed}
	// Docker retries a layer after any other code, and shows the message only after the last try.
	codeQuota = code{"DENIED", http.StatusForbidden}
)

// codedError is a ci.Error with a more specific code than its kind implies.
type codedError struct {
	code code
	err  error
}

func (e *codedError) Error() string { return e.err.Error() }
func (e *codedError) Unwrap() error { return e.err }

func refusal(kind ci.Kind, c code, format string, args ...any) error {
	return &codedError{c, ci.Errorf(kind, format, args...)}
}

func codeOf(err error) code {
	if coded, ok := errors.AsType[*codedError](err); ok {
		return coded.code
	}
	switch ci.KindOf(err) {
	case ci.Unauthenticated:
		return code{"UNAUTHORIZED", http.StatusUnauthorized}
	case ci.Forbidden:
		return code{"DENIED", http.StatusForbidden}
	case ci.Conflict:
		return code{"DENIED", http.StatusConflict}
	case ci.Invalid:
		return code{"UNSUPPORTED", http.StatusBadRequest}
	case ci.NotFound:
		return codeNameUnknown
	case ci.Exhausted:
		return code{"TOOMANYREQUESTS", http.StatusTooManyRequests}
	case ci.Unavailable, ci.Canceled:
		return code{"UNAVAILABLE", http.StatusServiceUnavailable}
	default:
		return code{"UNKNOWN", http.StatusInternalServerError}
	}
}

func notFound(err error) bool { return err != nil && ci.KindOf(err) == ci.NotFound }

// storeError keeps a refusal by the bucket from looking like a refusal of the caller.
func storeError(err error) error {
	if err == nil {
		return nil
	}
	return ci.Errorf(ci.Unavailable, "the registry cannot use its bucket: %w", err)
}

func writeError(w http.ResponseWriter, err error) {
	c := codeOf(err)
	if c.status == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", `Basic realm="Slipway"`)
	}
	w.Header().Del("Content-Length")
	writeJSON(w, c.status, "application/json", map[string]any{"errors": []map[string]string{{"code": c.name, "message": err.Error()}}})
}

func writeJSON(w http.ResponseWriter, status int, contentType string, value any) {
	w.Header().Set("Content-Type", contentType)
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(value) // the client may have disconnected
}
