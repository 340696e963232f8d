package proxy

import (
	"fmt"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
)

// rewriteRequest makes the outgoing request what the client has sent, except for the proxy's own headers and what rewrite changes.
func rewriteRequest(r *httputil.ProxyRequest, rewrite func(*httputil.ProxyRequest)) {
	r.Out.URL.RawQuery = r.In.URL.RawQuery // the proxy does not interpret it
	h := r.Out.Header
	delete(h, "Expect") // answered by the proxy
	if strings.Contains(strings.ToLower(h.Get("Upgrade")), "h2c") {
		// Requests inside an upgraded connection would bypass the header checks.
		delete(h, "Upgrade")
		delete(h, "Connection")
	}
	for name := range h {
		if isCallHeader(name) {
			delete(h, name)
		}
	}
	for name := range r.Out.Trailer {
		if isCallHeader(name) || isForwardingHeader(name) { // some servers merge trailers into the headers
			delete(r.Out.Trailer, name)
		}
	}
	if len(r.Out.Trailer) > 0 && r.Out.Body != nil {
		r.Out.ContentLength, r.Out.TransferEncoding = -1, []string{"chunked"} // HTTP/1.1 has trailers only after chunks
	}
	raw := r.In.URL.RawPath
	if raw == "" || raw == r.In.URL.EscapedPath() {
		rewrite(r)
		return
	}
	// The path has a byte such as | that a client should escape. net/url would encode it again from its decoded form, and turn %2F into /.
	escaped := escapeStrayBytes(raw)
	r.Out.URL.RawPath = escaped
	rewrite(r)
	// Opaque is sent unchanged, except that a leading // would become a host name. A space, which HTTP/2 can carry, would end the path.
	prefix, ok := strings.CutSuffix(r.Out.URL.EscapedPath(), escaped)
	if path := prefix + raw; ok && !strings.HasPrefix(path, "//") && !strings.Contains(path, " ") {
		r.Out.URL.Opaque = path
	}
}

// escapeStrayBytes escapes the bytes that net/url does not accept in an encoded path, and keeps the existing escapes.
func escapeStrayBytes(path string) string {
	var b strings.Builder
	for i := range len(path) {
		if c := path[i : i+1]; c == "%" || (&url.URL{Path: c, RawPath: c}).EscapedPath() == c {
			b.WriteString(c)
		} else {
			fmt.Fprintf(&b, "%%%02X", path[i])
		}
	}
	return b.String()
}

// hasHeaderPrefix compares a canonical header name with a prefix. Underscores count as hyphens, as they do for CGI and WSGI.
func hasHeaderPrefix(name, prefix string) bool {
	return len(name) >= len(prefix) && name[0] == prefix[0] && strings.EqualFold(strings.ReplaceAll(name[:len(prefix)], "_", "-"), prefix)
}

func isHeader(name, other string) bool {
	return len(name) == len(other) && hasHeaderPrefix(name, other)
}

func isCallHeader(name string) bool {
	return isHeader(name, callHeader) || isHeader(name, callerHeader)
}

func isForwardingHeader(name string) bool {
	return hasHeaderPrefix(name, "X-Forwarded-") || isHeader(name, "X-Real-Ip") || name == "Forwarded"
}

// strippedHeaders are those that ReverseProxy removes before it calls Rewrite.
var strippedHeaders = []string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto"}

func keepForwardingHeaders(r *httputil.ProxyRequest) {
	for _, name := range strippedHeaders {
		if v, ok := r.In.Header[name]; ok {
			r.Out.Header[name] = v
		}
	}
}

func isUpgrade(req *http.Request) bool { return len(req.Header["Upgrade"]) > 0 }
