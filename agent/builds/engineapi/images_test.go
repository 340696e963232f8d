package engineapi

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
)

func TestInspectRepeatsALookupThatARemovalHasFailed(t *testing.T) {
	t.Parallel()
	for failures, want := range map[int32]string{readTries - 1: "sha256:1", readTries: ""} {
		var requests atomic.Int32
		engine := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if requests.Add(1) <= failures {
				http.Error(w, "consistency error: data changed during operation, retry", http.StatusInternalServerError)
				return
			}
			_, _ = io.WriteString(w, `{"Id": "sha256:1"}`)
		}))
		client := New(func(ctx context.Context) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", engine.Listener.Addr().String())
		})
		image, err := client.Inspect(t.Context(), "app")
		engine.Close()
		if image.ID != want || (err == nil) != (want != "") {
			t.Errorf("after %d failures: got %q, %v", failures, image.ID, err)
		}
	}
}
