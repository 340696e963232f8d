package toolserver

import (
	"fmt"
	"html"
	"net/http"
	"path"
	"strings"

	"github.com/slipway-ci/slipway/agent/runs/toolclient"
)

// adapters has the tools that speak HTTP.
var adapters = map[string]func(exchange){
	"bazel":   func(x exchange) { x.serve() }, // ac/HASH and cas/HASH
	"gradle":  serveGradle,
	"nx":      serveNx,
	"sccache": serveSccache,
	"turbo":   serveTurbo,
}

// serveGradle also names the local cache of an offline build, for which Gradle uses no remote one. The name
// changes with the conditions and with each removal. It is empty if the build must not have such a cache.
func serveGradle(x exchange) {
	if x.name != toolclient.GradleOffline {
		x.serve()
		return
	}
	grant := x.cache.grant
	if x.under.mayHaveSecrets() || len(grant.Read) == 0 || grant.Seed == nil {
		x.cache.note.Store(new("with --offline, Gradle uses no remote cache"))
		return
	}
	x.cache.note.Store(new("with --offline, Gradle uses only a local cache in GRADLE_USER_HOME"))
	fmt.Fprintf(x.w, "%.12x", x.under.sum([]byte("offline"), grant.Write.PublicKey, x.under.encoded))
}

// serveNx accepts every upload, because Nx fails a run on status 413 or a closed connection.
func serveNx(x exchange) {
	if x.r.Method != http.MethodPut {
		x.serve()
		return
	}
	_ = x.put(nil) // the step's log has the cause
	x.discard()
}

func serveTurbo(x exchange) {
	switch {
	case x.name == "v8/artifacts/status":
		x.w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(x.w, `{"status":"enabled"}`)
	case x.name == "v8/artifacts/events":
		x.discard()
	case x.r.Method == http.MethodOptions:
		x.w.Header().Set("Access-Control-Allow-Headers", "Authorization")
	case strings.HasPrefix(x.name, "v8/artifacts/"):
		x.serve("X-Artifact-Duration", "X-Artifact-Tag") // the tag is Turborepo's own signature
	default:
		x.w.WriteHeader(http.StatusNotFound)
	}
}

const webdavDirectory = `<?xml version="1.0" encoding="utf-8"?>
<D:multistatus xmlns:D="DAV:"><D:response><D:href>%s</D:href><D:propstat><D:prop>
<D:resourcetype><D:collection/></D:resourcetype><D:getlastmodified>Thu, 01 Jan 1970 00:00:00 GMT</D:getlastmodified>
</D:prop><D:status>HTTP/1.1 200 OK</D:status></D:propstat></D:response></D:multistatus>`

// serveSccache is the part of WebDAV that sccache uses. Every directory exists.
func serveSccache(x exchange) {
	switch {
	case x.r.Method == "PROPFIND":
		x.w.Header().Set("Content-Type", "application/xml")
		x.w.WriteHeader(http.StatusMultiStatus)
		fmt.Fprintf(x.w, webdavDirectory, html.EscapeString(x.r.URL.EscapedPath()))
	case x.r.Method == "MKCOL":
		x.w.WriteHeader(http.StatusCreated)
	case path.Base(x.name) == ".sccache_check": // its server does not start if this probe is slow
		x.discard()
	default:
		x.serve()
	}
}
