package objectstore

import (
	"context"
	"encoding/xml"
	"errors"
	"net/http"
	"strings"

	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/slipway-ci/slipway/shared/ci"
)

// wrapError converts an SDK error to one for users. It returns nil for nil.
func (s *S3) wrapError(verb, key string, err error) error {
	if err == nil {
		return nil
	}
	_, isKnown := errors.AsType[*ci.Error](err)
	if isKnown {
		return err
	}
	missing, lacksCredentials := errors.AsType[noCredentials](err)
	if lacksCredentials {
		return ci.Errorf(ci.Unavailable, "cannot %s %s: %w", verb, s.objectURL(key), missing)
	}
	resp, isResponse := errors.AsType[*awshttp.ResponseError](err)
	if isResponse {
		if wrong := s.wrongRegion(verb, key, resp.Response.Response); wrong != nil {
			return wrong
		}
	}
	kind := kindOf(err)
	hint := ""
	switch {
	case noKeys(err):
		hint = " (this host has no keys for the store: neither settings, AWS_* variables, ~/.aws nor an instance role give any)"
	case notS3(err):
		hint = " (check that the endpoint is an S3 API, not its web console)"
	case kind == ci.Unavailable:
		hint = " (is the store at " + s.base.String() + " up and reachable?)"
	case noBucket(err):
		hint = " (create the bucket or correct its name)"
	case kind == ci.Forbidden:
		hint = " (check the access key, its policy and this machine's clock)"
	}
	return ci.Errorf(kind, "cannot %s %s%s: %w", verb, s.objectURL(key), hint, storeError{err})
}

// notS3 reports whether the server has answered with success, and with a body that is not XML.
func notS3(err error) bool {
	resp, answered := errors.AsType[*awshttp.ResponseError](err)
	_, malformed := errors.AsType[*xml.SyntaxError](err)
	return answered && resp.HTTPStatusCode() == http.StatusOK && malformed
}

// wrongRegion returns an error if the store says that the bucket is elsewhere. Like a wrong
// key it is ci.Forbidden: uploads keep their data until the configuration is corrected.
func (s *S3) wrongRegion(verb, key string, resp *http.Response) error {
	region := resp.Header.Get("X-Amz-Bucket-Region")
	switch status := resp.StatusCode; {
	case region != "" && region != s.region && (status/100 == 3 || status == http.StatusBadRequest):
		return ci.Errorf(ci.Forbidden, "cannot %s %s: the bucket is in region %s, not %s; correct store.region and store.endpoint", verb, s.objectURL(key), region, s.region)
	case status == http.StatusMovedPermanently:
		return ci.Errorf(ci.Forbidden, "cannot %s %s: %s redirects to another endpoint; correct store.endpoint and store.region", verb, s.objectURL(key), s.base)
	}
	return nil
}

// storeError reduces an SDK error to the store's message. It omits request IDs, which would give the same failure a
// different text each time.
type storeError struct{ err error }

func (a storeError) Unwrap() error { return a.err }

func (a storeError) Error() string {
	sent, isRequestSend := errors.AsType[*smithyhttp.RequestSendError](a.err)
	api, isAPI := errors.AsType[smithy.APIError](a.err)
	switch {
	case isRequestSend: // no response
		return sent.Err.Error()
	case !isAPI:
		return a.err.Error()
	case api.ErrorMessage() == "":
		return api.ErrorCode()
	}
	return api.ErrorCode() + ": " + api.ErrorMessage()
}

// noKeys reports whether a request was not sent because credentials are missing. The SDK has no error type for that.
func noKeys(err error) bool { return strings.Contains(err.Error(), "get identity: get credentials") }

func noBucket(err error) bool {
	api, isAPI := errors.AsType[smithy.APIError](err)
	return isAPI && api.ErrorCode() == "NoSuchBucket"
}

// statusOf returns the HTTP status of an error, or 0.
func statusOf(err error) int {
	resp, isResponse := errors.AsType[*awshttp.ResponseError](err)
	if isResponse {
		return resp.HTTPStatusCode()
	}
	return 0
}

func kindOf(err error) ci.Kind {
	if errors.Is(err, context.Canceled) {
		return ci.Canceled
	}
	code := ""
	api, isAPI := errors.AsType[smithy.APIError](err)
	if isAPI {
		code = api.ErrorCode()
	}
	status := statusOf(err)
	if status == 0 && code == "" {
		// There was no response: a refused or reset connection, a timeout or a DNS failure.
		return ci.Unavailable
	}
	return kindOfCode(code, status)
}

// kindOfCode classifies S3's error codes. The status decides for HEAD responses, which have no code.
func kindOfCode(code string, status int) ci.Kind {
	switch code {
	case "NoSuchKey", "NoSuchBucket", "NoSuchUpload", "NotFound":
		return ci.NotFound
	case "PreconditionFailed":
		return ci.Conflict
	case "AccessDenied", "InvalidAccessKeyId", "SignatureDoesNotMatch", "RequestTimeTooSkewed", "ExpiredToken", "InvalidToken", "TokenRefreshRequired", "Forbidden":
		return ci.Forbidden
	case "SlowDown", "InternalError", "ServiceUnavailable", "RequestTimeout", "Throttling", "TooManyRequests",
		"IncompleteBody", "BadDigest": // corrupted in transit
		return ci.Unavailable
	}
	switch {
	case status == 404:
		return ci.NotFound
	case status == 412:
		return ci.Conflict
	case status == 409: // a concurrent write, which may still fail
		return ci.Unavailable
	case status == 401, status == 403:
		return ci.Forbidden
	case status == 408, status == 429, status >= 500:
		return ci.Unavailable
	case status >= 400:
		return ci.Invalid
	}
	return ci.Unavailable
}
