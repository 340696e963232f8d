package checkout

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/shared/ci"
)

// named prepares a workspace whose file "owner" has the attempt's ID.
func named(t *testing.T, m *Manager, attempt ci.AttemptID, step string) string {
	t.Helper()
	req := Request{Attempt: attempt, Tenant: "t", Workflow: "w", Step: step, Checkout: ci.Checkout{Disabled: true}}
	ws, err := m.Prepare(t.Context(), req, func(string) {})
	if err != nil {
		t.Fatal(err)
	}
	write(t, filepath.Join(ws.Dir, "owner"), string(attempt))
	return ws.Dir
}

func wantOwner(t *testing.T, attempt ci.AttemptID, dirs ...string) {
	t.Helper()
	for _, dir := range dirs {
		got, err := os.ReadFile(filepath.Join(dir, "owner"))
		if string(got) != string(attempt) {
			t.Errorf("%s has the files of %q, want %s: %v", dir, got, attempt, err)
		}
	}
}

func TestAttemptsThatNeedEachOthersPathsTakeTurns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := New(Config{Dir: t.TempDir()})
		install, test := named(t, m, "a", "install"), named(t, m, "b", "test")
		var first errgroup.Group
		first.Go(func() error { return m.Link(t.Context(), "a", []string{test}, func(string) {}) })
		synctest.Wait()
		wantOwner(t, "b", test)

		var second errgroup.Group
		second.Go(func() error { return m.Link(t.Context(), "b", []string{install}, func(string) {}) })
		err := second.Wait()
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		wantOwner(t, "b", install, test)

		err = errors.Join(m.Release("b"), first.Wait())
		if err != nil {
			t.Fatal(err)
		}
		wantOwner(t, "a", install, test)
	})
}

func TestLinkOutlastsARestart(t *testing.T) {
	t.Parallel()
	cfg := Config{Dir: t.TempDir()}
	m := New(cfg)
	test := named(t, m, "a", "test")
	install := filepath.Join(filepath.Dir(test), "install")
	elsewhere := filepath.Join(t.TempDir(), "t", "w", "install")
	err := m.Link(t.Context(), "a", []string{install, elsewhere}, func(string) { t.Error("it waits") })
	if err != nil {
		t.Fatal(err)
	}

	m = New(cfg)
	m.Adopt("a", Workspace{Dir: test})
	err = m.Sweep()
	if err != nil || named(t, m, "b", "install") == install {
		t.Errorf("another attempt has the path of a link: %v", err)
	}
	wantOwner(t, "a", install)

	err = m.Release("a")
	if err != nil || named(t, m, "c", "install") != install {
		t.Errorf("the path is still reserved: %v", err)
	}
	_, err = os.Lstat(elsewhere)
	if err == nil {
		t.Error("there is a link outside of the tenant's workspaces")
	}
}
