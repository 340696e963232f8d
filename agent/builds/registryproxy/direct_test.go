package registryproxy

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/builds/bloblinks"
)

func TestLayersComeFromTheBucket(t *testing.T) {
	const parts, partSize = 6, 256 << 10
	layer := make([]byte, parts*partSize)
	_, _ = rand.Read(layer)
	for name, c := range map[string]struct {
		lastPart       http.HandlerFunc
		firstStatus    int // of the first request to the bucket
		old, damaged   bool
		viaCoordinator int32
	}{
		"healthy":           {},
		"older coordinator": {old: true, viaCoordinator: 1},
		"one 503":           {firstStatus: http.StatusServiceUnavailable},
		"one 429":           {firstStatus: http.StatusTooManyRequests},
		"expired link":      {firstStatus: http.StatusForbidden, viaCoordinator: 1},
		"refused link":      {lastPart: http.NotFound, viaCoordinator: 1},
		"truncated part":    {lastPart: func(http.ResponseWriter, *http.Request) {}, viaCoordinator: 1},
		"damaged part": {
			lastPart: func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(layer[:partSize]) }, damaged: true, viaCoordinator: 1,
		},
	} {
		t.Run(name, func(t *testing.T) {
			var requests atomic.Int32
			bucket := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				request := requests.Add(1)
				if request == 1 && c.firstStatus != 0 {
					w.WriteHeader(c.firstStatus)
					return
				}
				part, _ := strconv.Atoi(r.URL.Path[1:])
				if part == parts-1 && c.lastPart != nil {
					c.lastPart(w, r)
					return
				}
				_, _ = w.Write(layer[part*partSize:][:partSize])
			}))
			defer bucket.Close()
			var served atomic.Int32
			coordinator := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if c.old || !bloblinks.Wanted(r, int64(len(layer))) {
					served.Add(1)
					http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(layer))
					return
				}
				var links []bloblinks.Link
				for part := range parts {
					links = append(links, bloblinks.Link{URL: fmt.Sprint(bucket.URL, "/", part), Size: partSize})
				}
				bloblinks.Write(w, links)
			}))
			defer coordinator.Close()

			d := &directLayers{coordinators: coordinator.Client().Transport, store: bucket.Client(), log: slog.New(slog.DiscardHandler)}
			req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, fmt.Sprintf("%s/v2/a/blobs/sha256:%x", coordinator.URL, sha256.Sum256(layer)), nil)
			res, err := d.RoundTrip(req)
			if err != nil {
				t.Fatal(err)
			}
			defer res.Body.Close()
			got, err := io.ReadAll(res.Body)
			if (err != nil) != c.damaged || bytes.Equal(got, layer) == c.damaged || res.ContentLength != int64(len(layer)) {
				t.Errorf("got %d of %d bytes: %v", len(got), res.ContentLength, err)
			}
			if served.Load() != c.viaCoordinator {
				t.Errorf("the coordinator sent content %d times, want %d", served.Load(), c.viaCoordinator)
			}
			again, err := d.RoundTrip(req)
			if err != nil {
				t.Fatal(err)
			}
			defer again.Body.Close()
			got, err = io.ReadAll(again.Body)
			if err != nil || !bytes.Equal(got, layer) {
				t.Errorf("the second pull did not get the layer: %v", err)
			}
		})
	}
}
