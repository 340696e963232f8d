package objectstore

import (
	"context"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	payloadHeader  = "X-Amz-Content-Sha256"
	acceptEncoding = "Accept-Encoding"
)

// Do signs a plain S3 request with this bucket's credentials, and sends it to the store. It keeps the method, query,
// headers, body and length of req. The URL's path must be /<bucket>/<key>, and its host is ignored. The header
// X-Amz-Content-Sha256 is the body's hash; without it, the body is unsigned. Do does not retry, because the body is a
// stream. The caller closes the response's body. An error response is not an error, unless it reports a wrong region.
func (s *S3) Do(ctx context.Context, req *http.Request) (*http.Response, error) {
	bucket, key, _ := strings.Cut(strings.TrimPrefix(req.URL.Path, "/"), "/")
	if bucket != s.bucket {
		return nil, ci.Errorf(ci.Forbidden, "cannot forward %s %s: only bucket %s is served here", req.Method, req.URL.Path, s.bucket)
	}
	out := req.Clone(ctx)
	out.RequestURI = ""
	out.URL = s.target(key, req.URL.RawQuery)
	out.Host = out.URL.Host
	out.Header.Del("Authorization")
	out.Header.Del(acceptEncoding) // see unsignedAcceptEncoding
	hash := out.Header.Get(payloadHeader)
	if hash == "" {
		hash = "UNSIGNED-PAYLOAD"
		out.Header.Set(payloadHeader, hash)
	}
	creds, err := s.creds.Retrieve(ctx)
	if err != nil {
		return nil, ci.Errorf(ci.Unavailable, "cannot sign a request for bucket %s: %w", s.bucket, err)
	}
	if err = s.signer.SignHTTP(ctx, creds, out, hash, "s3", s.region, time.Now()); err != nil {
		return nil, ci.Errorf(ci.Internal, "cannot sign a request for bucket %s: %w", s.bucket, err)
	}
	out.Header[acceptEncoding] = req.Header[acceptEncoding]
	resp, err := s.http.Do(out)
	if err != nil {
		return nil, s.wrapError(strings.ToLower(req.Method), key, err)
	}
	if err := s.wrongRegion(strings.ToLower(req.Method), key, resp); err != nil {
		_ = resp.Body.Close()
		return nil, err
	}
	return resp, nil
}

// target returns the object's URL in S3's canonical form, so that the signed and the sent URL are equal.
func (s *S3) target(key, query string) *url.URL {
	u := *s.base
	path := key
	if s.path {
		path = s.bucket
		if key != "" {
			path += "/" + key
		}
	} else {
		u.Host = s.bucket + "." + u.Host
	}
	u.Path = "/" + path
	u.RawPath = escapePath(u.Path)
	u.RawQuery = query
	return &u
}

// escapePath escapes all bytes except unreserved characters and slashes.
func escapePath(path string) string {
	const upper = "0123456789ABCDEF"
	var b strings.Builder
	for i := range len(path) {
		c := path[i]
		if 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || strings.IndexByte("-._~/", c) >= 0 {
			b.WriteByte(c)
			continue
		}
		b.Write([]byte{'%', upper[c>>4], upper[c&15]})
	}
	return b.String()
}
