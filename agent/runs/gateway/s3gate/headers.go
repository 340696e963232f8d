package s3gate

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// passedHeaders are forwarded to the store unchanged.
var passedHeaders = []string{
	"cache-control", "content-disposition", "content-language", "content-md5", "content-type", "expires",
	"if-match", "if-modified-since", "if-none-match", "if-unmodified-since", "range",
	"x-amz-copy-source-if-match", "x-amz-copy-source-if-modified-since", "x-amz-copy-source-if-none-match",
	"x-amz-copy-source-if-unmodified-since", "x-amz-copy-source-range", "x-amz-metadata-directive",
}

// consumedHeaders apply only between the client and the gate, and are not forwarded.
var consumedHeaders = []string{
	"x-amz-checksum-mode", "x-amz-content-sha256", "x-amz-date", "x-amz-decoded-content-length",
	"x-amz-mp-object-size", "x-amz-sdk-checksum-algorithm", "x-amz-security-token", "x-amz-te",
	"x-amz-trailer", "x-amz-user-agent",
	// The gate verifies checksums itself. The store receives the decoded body, which cannot carry a trailing
	// checksum.
	"x-amz-checksum-algorithm", "x-amz-checksum-type",
}

// noopHeaders lists header values that only restate the default. They are accepted and dropped.
var noopHeaders = map[string][]string{
	"x-amz-acl":           {"private", "bucket-owner-full-control"},
	"x-amz-storage-class": {"STANDARD"},
	// A copy has no tags or annotations to carry over.
	"x-amz-tagging-directive":           {"COPY", "REPLACE"},
	"x-amz-object-annotation-directive": {"EXCLUDE"},
}

// forwardHeaders selects the headers for the store. A header that requests more than storing the object is refused
// instead of silently dropped.
func forwardHeaders(r *http.Request, c *call, g *grant) (http.Header, error) {
	out := http.Header{}
	for name, values := range r.Header {
		lower := strings.ToLower(name)
		switch {
		case slices.Contains(passedHeaders, lower), strings.HasPrefix(lower, "x-amz-meta-"):
			out[name] = slices.Clone(values)
		case slices.Contains(consumedHeaders, lower), strings.HasPrefix(lower, "x-amz-checksum-"):
		case lower == "content-encoding":
			if plain := withoutChunked(values); plain != "" {
				out.Set(name, plain)
			}
		case lower == "x-amz-copy-source":
			source, err := copySource(values, c, g)
			if err != nil {
				return nil, err
			}
			out.Set(name, source)
		case lower == "x-amz-server-side-encryption" && slices.Equal(values, []string{"AES256"}):
			out.Set(name, "AES256") // unlike KMS, it uses none of the host's keys
		case slices.Contains(noopHeaders[lower], r.Header.Get(name)) && len(values) == 1:
		case strings.HasPrefix(lower, "x-amz-"):
			return nil, denied("The header %s: %s is not available to a step.", lower, r.Header.Get(name))
		}
	}
	return out, nil
}

// withoutChunked removes aws-chunked from a Content-Encoding header.
func withoutChunked(values []string) string {
	var keep []string
	for coding := range strings.SplitSeq(strings.Join(values, ","), ",") {
		coding = strings.TrimSpace(coding)
		if coding != "" && !strings.EqualFold(coding, "aws-chunked") {
			keep = append(keep, coding)
		}
	}
	return strings.Join(keep, ",")
}

// copySource checks that a copy's source is under the prefix. It re-encodes the source, so that the store reads the
// key that was checked.
func copySource(values []string, c *call, g *grant) (string, error) {
	if len(values) != 1 || c.name != "PutObject" && c.name != "UploadPart" {
		return "", invalid("x-amz-copy-source must be given once, on a PUT.")
	}
	path, version, _ := strings.Cut(values[0], "?")
	if version != "" {
		return "", denied("Copies of object versions are not available to a step.")
	}
	path, err := url.PathUnescape(path)
	if err != nil {
		return "", invalid("x-amz-copy-source is not URL-encoded.")
	}
	bucket, key, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	if err := checkKey(key); err != nil {
		return "", err
	}
	if bucket != g.Bucket || !g.covers(key) {
		return "", denied("This access key copies only from keys below %s/.", g.Prefix)
	}
	return "/" + escape(bucket+"/"+key, true), nil
}

// hopHeaders belong to one connection and are not handed back to the client.
var hopHeaders = []string{
	"Connection", "Keep-Alive", "Proxy-Authenticate", "Proxy-Authorization", "Te", "Trailer",
	"Transfer-Encoding", "Upgrade",
}

// returnHeaders copies the store's headers into the response.
func returnHeaders(to, from http.Header) {
	for name, values := range from {
		// S3 returns metadata keys in lower case, and clients such as boto3 keep the case that they receive.
		lower := strings.ToLower(name)
		if strings.HasPrefix(lower, "x-amz-meta-") {
			name = lower
		}
		if !slices.Contains(hopHeaders, name) {
			to[name] = slices.Clone(values)
		}
	}
}
