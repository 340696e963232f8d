package agent

import (
	"log/slog"
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestConfigRefuses(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		cfg  Config
		says string
	}{
		{Config{}, "without a data directory"},
		{Config{Dir: "x"}, "without a certificate"},
	} {
		if _, err := c.cfg.withDefaults(); ci.KindOf(err) != ci.Invalid || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%v, want %q", err, c.says)
		}
	}
	if err := Run(t.Context(), Config{Log: slog.New(slog.DiscardHandler)}); ci.KindOf(err) != ci.Invalid {
		t.Errorf("%v", err)
	}
}

func TestHomeOfAService(t *testing.T) {
	self, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ given, want string }{{"", self.HomeDir}, {"/elsewhere", "/elsewhere"}} {
		t.Setenv("HOME", c.given)
		if err := Run(t.Context(), Config{}); err == nil {
			t.Error("it runs without a folder")
		}
		if got := os.Getenv("HOME"); got != c.want {
			t.Errorf("HOME is %q, not %q", got, c.want)
		}
	}
}

func TestRuntimeDir(t *testing.T) {
	t.Parallel()
	if got := runtimeDir(0, "/x"); got != "/run/slipway" {
		t.Error(got)
	}
	if got := runtimeDir(7, "/x"); got != "/x/slipway" {
		t.Error(got)
	}
	if got := runtimeDir(7, ""); !strings.HasSuffix(got, "slipway-7") {
		t.Error(got)
	}
}

func TestOneAgentPerFolder(t *testing.T) {
	t.Parallel()
	name := filepath.Join(t.TempDir(), "lock")
	unlock, err := lockDataDir(name)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := lockDataDir(name); ci.KindOf(err) != ci.Conflict {
		t.Errorf("a second agent gets in: %v", err)
	}
	unlock()
	unlock, err = lockDataDir(name)
	if err != nil {
		t.Fatal(err)
	}
	unlock()
}

func TestHashFiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	write := func(name, text string) {
		t.Helper()
		if err := os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	hash := func(globs ...string) string {
		t.Helper()
		sum, err := hashFiles(t.Context(), dir, globs, func(string) {})
		if err != nil {
			t.Fatal(err)
		}
		return sum
	}
	none := hash("**/go.sum")
	write("a/go.sum", "1")
	one := hash("**/go.sum")
	write("b/go.sum", "1")
	two := hash("**/go.sum")
	if none == one || one == two || two != hash("**/go.sum", "a/*") || len(one) != 16 {
		t.Errorf("%s %s %s", none, one, two)
	}
	write("a/go.sum", "2")
	if hash("**/go.sum") == two {
		t.Error("another content has the same hash")
	}
	for _, bad := range []string{"../x", "/etc/passwd", "[", "a/../../x"} {
		if sum, err := hashFiles(t.Context(), dir, []string{bad}, func(string) {}); err == nil {
			t.Errorf("%s is hashed: %s", bad, sum)
		}
	}
}

func TestFolderForSocketsOfAnother(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := checkOwner(dir); err != nil {
		t.Error(err)
	}
	needs.Root(t)
	if err := os.Chown(dir, 4711, -1); err != nil {
		t.Fatal(err)
	}
	if err := checkOwner(dir); err == nil || !strings.Contains(err.Error(), "user 4711") {
		t.Errorf("another user's folder: %v", err)
	}
}

// If the disk is large enough, the spool fits the second half of a log for each slot.
func TestLogSpool(t *testing.T) {
	t.Parallel()
	const gib = 1 << 30
	for name, c := range map[string]struct {
		cfg  Config
		disk int64
		free float64
		want int64
	}{
		"configured":        {Config{Slots: 5, LogSpool: 7}, 50 * gib, 0.5, 7},
		"nobody knows":      {Config{Slots: 5}, 0, 0, 0},
		"small, with room":  {Config{Slots: 5}, 32 * gib, 0.75, 5 * gib},
		"small, quite full": {Config{Slots: 5}, 50 * gib, 0.1, 5 * gib},
		"smaller":           {Config{Slots: 5}, 40 * gib, 0.25, 4 * gib},
		"smaller, empty":    {Config{Slots: 5}, 20 * gib, 0.75, 15 * gib / 4},
		"short logs":        {Config{Slots: 5, LogLimit: 1 << 20}, 20 * gib, 0.75, 2 * gib},
		"many slots":        {Config{Slots: 64}, 1000 * gib, 0.5, 64 * gib},
	} {
		if got := c.cfg.logSpool(c.disk, c.free); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}
