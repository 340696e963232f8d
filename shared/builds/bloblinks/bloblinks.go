// Package bloblinks lets an agent read an image's layer from the bucket instead of through a coordinator.
//
// A layer is stored in several objects, so a redirect cannot serve it. The agent sets Header on its request, and the
// coordinator may set it on a response that lists presigned links.
package bloblinks

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"time"
)

const (
	// Header marks a request that accepts links, and a response that has them.
	Header = "Slipway-Blob-Links"
	// Lifetime is how long a link is valid. A slower download continues through the coordinator.
	Lifetime = 15 * time.Minute

	minBlob = 1 << 20
	maxPart = 8 << 20
	maxList = 64 << 20
)

// Link is the address of one part.
type Link struct {
	URL  string
	Size int64
}

// Wanted reports whether a request for a blob of this size should get links.
func Wanted(r *http.Request, size int64) bool {
	return r.Method == http.MethodGet && r.Header.Get(Header) != "" && r.Header.Get("Range") == "" && size >= minBlob
}

// Write responds with the links to a blob's parts.
func Write(w http.ResponseWriter, links []Link) {
	w.Header().Set(Header, "1")
	w.Header().Del("Content-Length")
	_ = json.NewEncoder(w).Encode(links) // the agent has disconnected
}

// Read decodes the body of such a response.
func Read(body io.Reader) ([]Link, error) {
	var links []Link
	err := json.NewDecoder(io.LimitReader(body, maxList)).Decode(&links)
	for _, link := range links {
		if link.Size < 0 || link.Size > maxPart {
			return nil, errors.New("a part of the layer has an invalid size")
		}
	}
	return links, err
}
