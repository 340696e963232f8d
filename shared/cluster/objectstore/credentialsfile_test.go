package objectstore

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestCredentialsFile(t *testing.T) {
	t.Parallel()
	var token atomic.Value
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { token.Store(r.Header.Get("X-Amz-Security-Token")) }))
	defer server.Close()
	file := filepath.Join(t.TempDir(), "credentials.json")
	b, err := Open(t.Context(), Config{Endpoint: server.URL, Region: "r", Bucket: "b", AccessKey: "long", SecretKey: "lived", CredentialsFile: file})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	forward := func(ctx context.Context) error {
		resp, err := b.Do(ctx, httptest.NewRequestWithContext(ctx, http.MethodGet, "/b/key", nil))
		if err != nil {
			return err
		}
		return resp.Body.Close()
	}
	for _, c := range []struct {
		want    string
		prepare func() error
	}{
		{"has not received any", func() error { return nil }},
		{"is damaged", func() error { return os.WriteFile(file, []byte("{"), 0o600) }},
		{"expired at 2001", func() error { return Credentials{"a", "b", "old", time.Unix(1e9, 0)}.Save(file) }},
	} {
		if err := c.prepare(); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), credentialsPoll)
		err := forward(ctx)
		cancel()
		if ci.KindOf(err) != ci.Unavailable || !strings.Contains(err.Error(), c.want) || token.Load() != nil {
			t.Errorf("got %v, want %q and no request", err, c.want)
		}
	}
	for _, want := range []string{"first", "second"} {
		if err := (Credentials{"a", "b", want, time.Now().Add(time.Hour)}).Save(file); err != nil {
			t.Fatal(err)
		}
		if _, err := b.Stat(t.Context(), "key"); err != nil || token.Swap("") != want {
			t.Errorf("the SDK did not use the token %s: %v", want, err)
		}
		if err := forward(t.Context()); err != nil || token.Swap("") != want {
			t.Errorf("Do did not use the token %s: %v", want, err)
		}
	}
}
