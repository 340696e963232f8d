package api

import (
	_ "embed"
	"net/http"
)

// openAPI is written by `make proto`.
//
//go:embed openapi.json
var openAPI []byte

// serveOpenAPI needs no token: the document is the same for every cluster of a version.
func serveOpenAPI(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Access-Control-Allow-Origin", "*") // for API browsers
	_, _ = w.Write(openAPI)                            // the client may be gone
}
