package checkout

import (
	"errors"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/hostfault"
)

// silent returns the address of a server that completes connections and never sends a byte.
func silent(t *testing.T) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	return ln.Addr().String()
}

func TestStalledFetchEnds(t *testing.T) {
	t.Parallel()
	_, err := os.Stat("/proc/self/io")
	if err != nil {
		t.Fatalf("the kernel has no I/O counters, so a stalled fetch is not detected: %v", err)
	}
	for _, scheme := range []string{"http", "git"} {
		t.Run(scheme, func(t *testing.T) {
			t.Parallel()
			m := New(Config{Dir: t.TempDir()})
			m.stall = 600 * time.Millisecond
			source := ci.Source{Repo: scheme + "://" + silent(t) + "/app.git", SHA: strings.Repeat("a", 40)}
			_, err := m.Prepare(t.Context(), Request{Attempt: "a", Tenant: "t", Workflow: "w", Step: "s", Source: source}, quiet)
			if !errors.Is(err, errStalled) {
				t.Errorf("got %v", err)
			}
		})
	}
}

func TestReach(t *testing.T) {
	t.Parallel()
	repo, _, _ := repository(t)
	origin := serve(t, repo)
	dir := t.TempDir()
	m := New(Config{Dir: dir, Paths: true})
	reach := func(url string, restricted bool) error {
		return m.Reach(t.Context(), Request{Tenant: "t", Source: ci.Source{Repo: url}, Access: &Access{Restricted: restricted}})
	}
	err := reach(origin.url, true)
	if err != nil {
		t.Errorf("a server that answers: %v", err)
	}
	for _, url := range []string{"http://127.0.0.1:1/app.git", "ssh://git@127.0.0.1:1/app.git"} {
		err = reach(url, true)
		if err == nil || hostfault.Answered(err.Error()) {
			t.Errorf("%s, a closed port: %v", url, err)
		}
	}
	err = reach(repo, true)
	if ci.KindOf(err) != ci.Forbidden {
		t.Errorf("a directory of the host, for a restricted tenant: %v", err)
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("%v remain", left)
	}
}
