package notice

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// service is EC2's metadata service with one thing in it.
func service(t *testing.T, path, text string) string {
	t.Helper()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodPut && r.URL.Path == "/latest/api/token" && r.Header.Get("X-aws-ec2-metadata-token-ttl-seconds") != "":
			_, _ = w.Write([]byte("secret"))
		case r.Header.Get("X-aws-ec2-metadata-token") != "secret":
			http.Error(w, "no token", http.StatusUnauthorized)
		case r.URL.Path == "/latest/meta-data/"+path:
			_, _ = w.Write([]byte(text))
		default:
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(s.Close)
	return s.URL
}

func TestAwait(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "goes")
	if err := os.WriteFile(file, []byte("new kernel\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	at := time.Date(2026, 9, 18, 8, 22, 0, 0, time.UTC)
	scaled := func() bool { return true }
	for name, tc := range map[string]struct {
		cfg  Config
		why  string
		when time.Time
	}{
		"spot":      {Config{EC2: service(t, "spot/instance-action", `{"action": "terminate", "time": "2026-09-18T08:22:00Z"}`)}, "EC2 will terminate", at},
		"rebalance": {Config{EC2: service(t, "events/recommendations/rebalance", `{"noticeTime": "2026-09-18T08:22:00Z"}`)}, "recommends rebalancing", time.Time{}},

		"scaled host, rebalance": {Config{EC2: service(t, "events/recommendations/rebalance", "{}"), IgnoresRebalance: scaled}, "", time.Time{}},
		"scaled host, spot":      {Config{EC2: service(t, "spot/instance-action", `{"action": "stop"}`), IgnoresRebalance: scaled}, "EC2 will stop", time.Time{}},

		"scaled in": {Config{EC2: service(t, "autoscaling/target-lifecycle-state", "Terminated")}, "Auto Scaling group", time.Time{}},
		"stays":     {Config{EC2: service(t, "autoscaling/target-lifecycle-state", "InService")}, "", time.Time{}},
		"file":      {Config{File: file}, "new kernel", time.Time{}},
		"no file":   {Config{File: file + ".not"}, "", time.Time{}},
		"command":   {Config{Command: []string{"sh", "-c", "echo the host is sold"}}, "the host is sold", time.Time{}},
		"deadline":  {Config{Command: []string{"printf", "sold\\r\\nDeadline: 2026-09-18 08:22:00Z\\r\\n"}}, "sold", at},
		"bad time":  {Config{Command: []string{"printf", "sold\\ndeadline: soon"}}, "sold", time.Time{}},
		"daemon":    {Config{Command: []string{"sh", "-c", "sleep 20 & echo sold as well"}}, "sold as well", time.Time{}},
		"says no":   {Config{Command: []string{"false"}}, "", time.Time{}},
		"nothing":   {Config{}, "", time.Time{}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithCancel(t.Context())
			if tc.why == "" { // one look is enough
				ctx, cancel = context.WithTimeout(t.Context(), 300*time.Millisecond)
			}
			defer cancel()
			tc.cfg.Log = slog.New(slog.DiscardHandler)
			n, ok := Await(ctx, tc.cfg)
			if ok != (tc.why != "") || !strings.Contains(n.Why, tc.why) || !n.At.Equal(tc.when) {
				t.Errorf("got %+v, %v", n, ok)
			}
		})
	}
}

// A recommendation to leave has no time; the interruption that follows has.
func TestAwaitTime(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "goes")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	cfg := Config{File: file, Log: slog.New(slog.DiscardHandler)}
	if n, ok := Await(t.Context(), cfg); !ok || !n.At.IsZero() {
		t.Errorf("the first: %+v, %v", n, ok)
	}
	cfg.EC2 = service(t, "spot/instance-action", `{"action": "terminate", "time": "2026-09-18T08:22:00Z"}`)
	if n, ok := AwaitTime(t.Context(), cfg); !ok || n.At.IsZero() {
		t.Errorf("with a time: %+v, %v", n, ok)
	}
}
