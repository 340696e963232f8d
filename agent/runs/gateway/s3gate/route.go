package s3gate

import (
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// operation is an S3 operation that steps may use. Requests are matched by method, level and query parameters. A
// request that matches none is denied, which covers S3 features that the gate does not know.
type operation struct {
	name     string
	method   string
	object   bool     // on a key, or on the bucket
	required []string // required query parameters
	optional []string // optional query parameters
	writes   bool
}

var operations = []operation{
	{name: "HeadBucket", method: http.MethodHead},
	{name: "GetBucketLocation", method: http.MethodGet, required: []string{"location"}},
	{
		name: "ListObjectsV2", method: http.MethodGet, required: []string{"list-type"},
		optional: []string{"prefix", "delimiter", "start-after", "continuation-token", "max-keys", "encoding-type", "fetch-owner"},
	},
	{
		name: "ListObjects", method: http.MethodGet,
		optional: []string{"prefix", "delimiter", "marker", "max-keys", "encoding-type"},
	},
	{name: "DeleteObjects", method: http.MethodPost, required: []string{"delete"}, writes: true},
	{name: "HeadObject", method: http.MethodHead, object: true, optional: objectReads},
	{name: "GetObject", method: http.MethodGet, object: true, optional: objectReads},
	{
		name: "ListParts", method: http.MethodGet, object: true, required: []string{"uploadId"},
		optional: []string{"max-parts", "part-number-marker", "encoding-type"},
	},
	{name: "GetObjectAcl", method: http.MethodGet, object: true, required: []string{"acl"}},
	{name: "GetObjectTagging", method: http.MethodGet, object: true, required: []string{"tagging"}},
	{name: "PutObject", method: http.MethodPut, object: true, writes: true},
	{name: "UploadPart", method: http.MethodPut, object: true, required: []string{"partNumber", "uploadId"}, writes: true},
	{name: "CreateMultipartUpload", method: http.MethodPost, object: true, required: []string{"uploads"}, writes: true},
	{name: "CompleteMultipartUpload", method: http.MethodPost, object: true, required: []string{"uploadId"}, writes: true},
	{name: "AbortMultipartUpload", method: http.MethodDelete, object: true, required: []string{"uploadId"}, writes: true},
	{name: "DeleteObject", method: http.MethodDelete, object: true, writes: true},
}

var objectReads = []string{
	"partNumber", "response-cache-control", "response-content-disposition", "response-content-encoding",
	"response-content-language", "response-content-type", "response-expires",
}

// fleetObject matches the names below the prefix that only the agent writes: the record of an
// attempt must not be written by the attempt. It also matches what would block one of them on
// a store of files: keys below it, and an object in place of the directory log. Artifacts are
// not listed, because the agent uploads them after it has revoked the step's keys.
var fleetObject = regexp.MustCompile(`^(?:(?:status\.json|state\.json|artifacts\.json|log/index\.json|log/[0-9]+\.ndjson\.zst)(?:/|$)|log/?$)`)

// call is a request that is allowed.
type call struct {
	operation
	bucket, key string
	query       url.Values // forwarded to the store
	small       []byte     // the forwarded body, or nil if it exceeds smallBody
}

// route identifies a request's operation and checks that the grant allows it.
func route(r *http.Request, query url.Values, g *grant) (*call, error) {
	bucket, key, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	if bucket != g.Bucket {
		return nil, denied("This access key is for bucket %s only.", g.Bucket)
	}
	c := &call{bucket: bucket, key: key, query: url.Values{}}
	names := []string{}
	for name, values := range query {
		// These parameters are redundant or belong to the signature.
		if name == "x-id" || strings.HasPrefix(name, "X-Amz-") {
			continue
		}
		if len(values) != 1 {
			return nil, invalid("The query parameter %q is given more than once.", name)
		}
		names = append(names, name)
		c.query[name] = values
	}
	at := slices.IndexFunc(operations, func(op operation) bool { return op.fits(r.Method, key != "", names) })
	if at < 0 {
		return nil, denied("This operation is not available to a step: objects below %s can be written, read, listed and deleted.", g.Prefix)
	}
	c.operation = operations[at]
	if !c.object {
		return c, c.checkList(g)
	}
	if err := checkKey(key); err != nil {
		return nil, err
	}
	if !g.covers(key) {
		return nil, denied("This access key reaches only keys below %s/.", g.Prefix)
	}
	if c.writes {
		if err := g.checkFleetObject(key, c.name == "DeleteObject"); err != nil {
			return nil, err
		}
	}
	return c, nil
}

func (op operation) fits(method string, object bool, names []string) bool {
	if op.method != method || op.object != object {
		return false
	}
	for _, name := range op.required {
		if !slices.Contains(names, name) {
			return false
		}
	}
	for _, name := range names {
		if !slices.Contains(op.required, name) && !slices.Contains(op.optional, name) {
			return false
		}
	}
	return true
}

// checkList confines a listing to the grant's prefix. It appends a slash to the bare prefix, because 1-7 would also
// match 1-70.
func (c *call) checkList(g *grant) error {
	if c.name != "ListObjects" && c.name != "ListObjectsV2" {
		return nil
	}
	if c.query.Get("prefix") == g.Prefix {
		c.query.Set("prefix", g.Prefix+"/")
	}
	prefix := c.query.Get("prefix")
	if !strings.HasPrefix(prefix, g.Prefix+"/") {
		return denied("This access key lists only prefixes that begin with %s/.", g.Prefix)
	}
	return checkKey(prefix)
}

// covers reports whether key is under the grant's prefix.
func (g *grant) covers(key string) bool {
	return strings.HasPrefix(key, g.Prefix+"/") && len(key) > len(g.Prefix)+1
}

// name returns key relative to the grant's prefix.
func (g *grant) name(key string) string { return strings.TrimPrefix(key, g.Prefix+"/") }

func (g *grant) checkFleetObject(key string, deletes bool) error {
	name := strings.TrimSuffix(fleetObject.FindString(g.name(key)), "/")
	switch {
	case name == "":
		return nil
	case deletes:
		return denied("%s belongs to the agent and cannot be deleted; to sync with --delete, use a subdirectory such as $LOG_PATH/files/.", name)
	default:
		return denied("%s can be written only by the agent; a step reports through report.json or complete.", name)
	}
}

// checkKey refuses keys that some store or proxy might read as another key.
func checkKey(key string) error {
	if key == "" || len(key) > 1024 || !utf8.ValidString(key) {
		return invalid("The key must be 1 to 1024 bytes of UTF-8.")
	}
	// Some clients create directory markers, which end in one slash.
	for part := range strings.SplitSeq(strings.TrimSuffix(key, "/"), "/") {
		if part == "" || part == "." || part == ".." {
			return invalid("The key has an empty, . or .. path segment.")
		}
	}
	lower := strings.ToLower(key)
	for _, trick := range []string{"%2e", "%2f", "%5c", "%00", "%25", `\`} {
		if strings.Contains(lower, trick) {
			return invalid("The key contains %q, which is ambiguous.", trick)
		}
	}
	if strings.ContainsFunc(key, func(c rune) bool { return c < ' ' || c == 0x7f }) {
		return invalid("The key has control characters in it.")
	}
	return nil
}
