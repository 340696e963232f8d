package objectstore

import (
	"context"
	"errors"
	"net/http"
	"strings"

	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/slipway-ci/slipway/shared/ci"
)

// fail turns a library error into one for people; nil stays nil.
func (s *S3) fail(verb, key string, err error) error {
	if err == nil {
		return nil
	}
	var done *ci.Error
	if errors.As(err, &done) {
		return err
	}
	if missing := (noCredentials{}); errors.As(err, &missing) {
		return ci.Errorf(ci.Unavailable, "cannot %s %s: %w", verb, s.at(key), missing)
	}
	var resp *awshttp.ResponseError
	if errors.As(err, &resp) {
		if wrong := s.wrongRegion(verb, key, resp.Response.Response); wrong != nil {
			return wrong
		}
	}
	kind := kindOf(err)
	hint := ""
	switch {
	case noKeys(err):
		hint = " (this host has no keys for the store: neither settings, AWS_* variables, ~/.aws nor an instance role give any)"
	case kind == ci.Unavailable:
		hint = " (is the store at " + s.base.String() + " up and reachable?)"
	case noBucket(err):
		hint = " (create the bucket or correct its name)"
	case kind == ci.Forbidden:
		hint = " (check the access key, its policy and this machine's clock)"
	}
	return ci.Errorf(kind, "cannot %s %s%s: %w", verb, s.at(key), hint, answer{err})
}

// wrongRegion returns an error if the store says that the bucket is elsewhere. Like a wrong
// key it is ci.Forbidden: uploads keep their data until the configuration is corrected.
func (s *S3) wrongRegion(verb, key string, resp *http.Response) error {
	region := resp.Header.Get("X-Amz-Bucket-Region")
	switch status := resp.StatusCode; {
	case region != "" && region != s.region && (status/100 == 3 || status == http.StatusBadRequest):
		return ci.Errorf(ci.Forbidden, "cannot %s %s: the bucket is in region %s, not %s; correct store.region and store.endpoint", verb, s.at(key), region, s.region)
	case status == http.StatusMovedPermanently:
		return ci.Errorf(ci.Forbidden, "cannot %s %s: %s redirects to another endpoint; correct store.endpoint and store.region", verb, s.at(key), s.base)
	}
	return nil
}

// answer is a library error as people want it: what the store said, without the
// layers that it came through. The ids of requests would make the same trouble a
// new text each time.
type answer struct{ err error }

func (a answer) Unwrap() error { return a.err }

func (a answer) Error() string {
	var api smithy.APIError
	var sent *smithyhttp.RequestSendError
	switch {
	case errors.As(a.err, &sent): // no answer at all
		return sent.Err.Error()
	case !errors.As(a.err, &api):
		return a.err.Error()
	case api.ErrorMessage() == "":
		return api.ErrorCode()
	}
	return api.ErrorCode() + ": " + api.ErrorMessage()
}

// noKeys reports that nothing was sent, for want of keys. The library has no type
// for that.
func noKeys(err error) bool { return strings.Contains(err.Error(), "get identity: get credentials") }

func noBucket(err error) bool {
	var api smithy.APIError
	return errors.As(err, &api) && api.ErrorCode() == "NoSuchBucket"
}

// statusOf is the HTTP status behind an error, 0 without one.
func statusOf(err error) int {
	var resp *awshttp.ResponseError
	if errors.As(err, &resp) {
		return resp.HTTPStatusCode()
	}
	return 0
}

func kindOf(err error) ci.Kind {
	if errors.Is(err, context.Canceled) {
		return ci.Canceled
	}
	var api smithy.APIError
	code := ""
	if errors.As(err, &api) {
		code = api.ErrorCode()
	}
	status := statusOf(err)
	if status == 0 && code == "" {
		// No answer at all: refused, reset, timed out, name not found.
		return ci.Unavailable
	}
	return kindOfCode(code, status)
}

// kindOfCode sorts S3's codes; the status decides where HEAD gives no code.
func kindOfCode(code string, status int) ci.Kind {
	switch code {
	case "NoSuchKey", "NoSuchBucket", "NoSuchUpload", "NotFound":
		return ci.NotFound
	case "PreconditionFailed":
		return ci.Conflict
	case "AccessDenied", "InvalidAccessKeyId", "SignatureDoesNotMatch", "RequestTimeTooSkewed", "ExpiredToken", "InvalidToken", "TokenRefreshRequired", "Forbidden":
		return ci.Forbidden
	case "SlowDown", "InternalError", "ServiceUnavailable", "RequestTimeout", "Throttling", "TooManyRequests",
		"IncompleteBody", "BadDigest": // broken on the way
		return ci.Unavailable
	}
	switch {
	case status == 404:
		return ci.NotFound
	case status == 412:
		return ci.Conflict
	case status == 409: // another write was under way; nothing says that it succeeds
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
