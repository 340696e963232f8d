package s3gate

import (
	"crypto/hmac"
	"crypto/sha1"
	"encoding/base64"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// subresources are the query parameters that Signature Version 2 signs, as far as operations
// accepts them. Those that begin with "response-" are signed as well.
var subresources = []string{"acl", "delete", "location", "partNumber", "tagging", "uploadId", "uploads"}

// authenticateV2 verifies a URL presigned with Signature Version 2, the default of boto3 and
// of version 1 of the AWS CLI. It removes the signature from query, and moves the headers that
// the URL carries as parameters into r.
func (g *Gate) authenticateV2(r *http.Request, query url.Values) (*caller, error) {
	grant := g.lookup(query.Get("AWSAccessKeyId"))
	if grant == nil {
		return nil, unknownKey()
	}
	signature, expires := query.Get("Signature"), query.Get("Expires")
	for name, values := range query {
		switch lower := strings.ToLower(name); {
		case strings.HasPrefix(lower, "x-amz-"), lower == "content-type", lower == "content-md5":
			if r.Header.Get(name) == "" {
				r.Header[http.CanonicalHeaderKey(name)] = values
			}
			delete(query, name)
		case name == "AWSAccessKeyId", name == "Signature", name == "Expires":
			delete(query, name)
		}
	}
	mac := hmac.New(sha1.New, []byte(grant.SecretKey))
	mac.Write([]byte(stringToSignV2(r, query, expires)))
	if !hmac.Equal([]byte(base64.StdEncoding.EncodeToString(mac.Sum(nil))), []byte(signature)) {
		return nil, wrongSignature()
	}
	if end, err := strconv.ParseInt(expires, 10, 64); err != nil || g.cfg.Now().Unix() > end {
		return nil, denied("Request has expired.")
	}
	return &caller{grant: grant, payload: unsigned}, nil
}

func stringToSignV2(r *http.Request, query url.Values, expires string) string {
	lines := []string{r.Method, r.Header.Get("Content-Md5"), r.Header.Get("Content-Type"), expires}
	amz := map[string]string{}
	for name, values := range r.Header {
		if lower := strings.ToLower(name); strings.HasPrefix(lower, "x-amz-") {
			amz[lower] = strings.Join(values, ",")
		}
	}
	for _, name := range slices.Sorted(maps.Keys(amz)) {
		lines = append(lines, name+":"+amz[name])
	}
	resource, _, _ := strings.Cut(r.RequestURI, "?")
	separator := "?"
	for _, name := range slices.Sorted(maps.Keys(query)) {
		if !slices.Contains(subresources, name) && !strings.HasPrefix(name, "response-") {
			continue
		}
		resource, separator = resource+separator+name, "&"
		if value := query.Get(name); value != "" {
			resource += "=" + value
		}
	}
	return strings.Join(append(lines, resource), "\n")
}
