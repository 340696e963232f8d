package soakcheck

import (
	"io"
	"net/http"
	"net/http/httptest"
	"runtime/pprof"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/testkit"
)

func TestUnreadResponsesAreNotIdleConnections(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	count := func() int64 {
		var profile strings.Builder
		err := pprof.Lookup("goroutine").WriteTo(&profile, 2)
		if err != nil {
			t.Fatal(err)
		}
		return CountIdleConnections(profile.String())
	}
	var bodies []io.Reader
	for range 2 {
		response, err := server.Client().Get(server.URL)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = response.Body.Close() })
		bodies = append(bodies, response.Body)
	}
	testkit.Within(t, time.Minute, "no connection is idle", func() bool { return count() == 0 })
	_, err := io.Copy(io.Discard, io.MultiReader(bodies...))
	if err != nil {
		t.Fatal(err)
	}
	testkit.Within(t, time.Minute, "both connections are idle", func() bool { return count() == 2 })
}
