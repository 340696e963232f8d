package upgrade

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestInstall: a program takes the place of another one only when it is the one that was
// asked for and says that it could run here; the old one is kept.
func TestInstall(t *testing.T) {
	t.Parallel()
	const next = "the new program"
	hash := sha256.Sum256([]byte(next))
	sum := hex.EncodeToString(hash[:])
	older := httptest.NewTLSServer(http.NotFoundHandler())
	newer := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte(next)) }))
	t.Cleanup(older.Close)
	t.Cleanup(newer.Close)
	for name, tc := range map[string]struct {
		sum   string
		check error
		want  string // in the error; empty for none
	}{
		"right":           {sum, nil, ""},
		"another program": {strings.Repeat("0", 64), nil, "the download has the sha256 " + sum},
		"does not run":    {sum, errors.New("exec format error"), "exec format error"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			path := filepath.Join(t.TempDir(), "slipway")
			if err := os.WriteFile(path, []byte("the old program"), 0o755); err != nil {
				t.Fatal(err)
			}
			u := New(Config{
				Dir: t.TempDir(), Log: slog.New(slog.DiscardHandler),
				Coordinators: func() []string { return []string{older.Listener.Addr().String(), newer.Listener.Addr().String()} },
				TLS: func() *tls.Config {
					return newer.Client().Transport.(*http.Transport).TLSClientConfig.Clone()
				},
				Check: func(context.Context, string) error { return tc.check },
			})
			err := u.install(t.Context(), path, tc.sum)
			if (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
				t.Fatalf("got %v, want %q", err, tc.want)
			}
			want, files := next, 2
			if tc.want != "" {
				want, files = "the old program", 1
			}
			if got, err := os.ReadFile(path); err != nil || string(got) != want {
				t.Errorf("the program is %q, %v", got, err)
			}
			if left, err := os.ReadDir(filepath.Dir(path)); err != nil || len(left) != files {
				t.Errorf("left are %v, %v", left, err)
			}
		})
	}
}

// TestTwoAgentsOfAHost: the second of two that are upgraded together does not take the new
// program of the first for the old one.
func TestTwoAgentsOfAHost(t *testing.T) {
	t.Parallel()
	const next = "the new program"
	hash := sha256.Sum256([]byte(next))
	sum := hex.EncodeToString(hash[:])
	coordinator := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte(next)) }))
	t.Cleanup(coordinator.Close)
	path := filepath.Join(t.TempDir(), "slipway")
	if err := os.WriteFile(path, []byte("the old program"), 0o755); err != nil {
		t.Fatal(err)
	}
	agent := func(check func(context.Context, string) error) *Upgrader {
		return New(Config{
			Dir: t.TempDir(), Log: slog.New(slog.DiscardHandler), Check: check,
			Coordinators: func() []string { return []string{coordinator.Listener.Addr().String()} },
			TLS:          func() *tls.Config { return coordinator.Client().Transport.(*http.Transport).TLSClientConfig.Clone() },
		})
	}
	first := agent(func(context.Context, string) error { return nil })
	second := agent(func(ctx context.Context, _ string) error { return first.install(ctx, path, sum) })
	if err := second.install(t.Context(), path, sum); err != nil {
		t.Fatal(err)
	}
	for file, want := range map[string]string{path: next, oldOf(path): "the old program"} {
		if got, err := os.ReadFile(file); err != nil || string(got) != want {
			t.Errorf("%s is %q, %v", file, got, err)
		}
	}
	if left, err := os.ReadDir(filepath.Dir(path)); err != nil || len(left) != 2 {
		t.Errorf("left are %v, %v", left, err)
	}
}

// TestNoRecordNoProgram: without a record that it is new, a program that does not come up
// would be started for ever.
func TestNoRecordNoProgram(t *testing.T) {
	t.Parallel()
	asked := false
	u := New(Config{
		Dir: filepath.Join(t.TempDir(), "full"), Log: slog.New(slog.DiscardHandler),
		Coordinators: func() []string { asked = true; return nil },
		TLS:          func() *tls.Config { return nil },
	})
	if err := u.replace(t.Context(), "u", strings.Repeat("0", 64)); err == nil || asked {
		t.Errorf("asked for the program: %v, %v", asked, err)
	}
}

// TestTrialThatCouldNotSayItsEnd is over for the old program all the same.
func TestTrialThatCouldNotSayItsEnd(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := (record{Upgrade: "u", Program: "p", Stage: stageTrial}).save(dir); err != nil {
		t.Fatal(err)
	}
	u := New(Config{Dir: dir, Log: slog.New(slog.DiscardHandler)})
	if _, err := u.Ask("u", "p"); err == nil || !strings.Contains(err.Error(), wentBack) {
		t.Errorf("asked for the same upgrade: %v", err)
	}
}
