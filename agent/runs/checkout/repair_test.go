package checkout

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

// overwrite changes bytes in the middle of a file. With keepTime it is as silent as a failing disk.
func overwrite(path string, keepTime bool) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	copy(data[len(data)/2:], strings.Repeat("x", len(data)/2-20))
	err = errors.Join(os.Chmod(path, 0o644), os.WriteFile(path, data, 0o644))
	if err != nil || !keepTime {
		return err
	}
	return os.Chtimes(path, info.ModTime(), info.ModTime())
}

func TestDamagedMirrorIsFetchedAgain(t *testing.T) {
	t.Parallel()
	repo, _, sha := repository(t)
	for name, damage := range map[string]func(mirror, pack string) error{
		"none":             nil,
		"overwritten pack": func(_, pack string) error { return overwrite(pack+".pack", false) },
		"silent damage":    func(_, pack string) error { return overwrite(pack+".pack", true) },
		"empty index": func(_, pack string) error {
			return errors.Join(os.Chmod(pack+".idx", 0o644), os.Truncate(pack+".idx", 0))
		},
		"missing HEAD": func(mirror, _ string) error { return os.Remove(filepath.Join(mirror, "HEAD")) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := New(Config{Dir: t.TempDir(), Paths: true})
			var told strings.Builder
			prepare := func(attempt ci.AttemptID) Workspace {
				t.Helper()
				req := Request{Attempt: attempt, Tenant: "t", Workflow: "w", Step: "s", Source: ci.Source{Repo: repo, SHA: sha}}
				ws, err := m.Prepare(t.Context(), req, func(line string) { told.WriteString(line) })
				if err != nil {
					t.Fatal(err)
				}
				return ws
			}
			running := prepare("a")
			prepare("b") // which verifies the first one's pack
			packs, _ := filepath.Glob(filepath.Join(running.Mirror, "objects", "pack", "*.pack"))
			if damage != nil {
				err := damage(running.Mirror, strings.TrimSuffix(packs[0], ".pack"))
				if err != nil {
					t.Fatal(err)
				}
			}
			ws := prepare("c")
			gitIn(t, ws.Dir, "fsck", "--full")
			gitIn(t, running.Dir, "fsck", "--full")
			if got := read(t, filepath.Join(ws.Dir, "a.txt")); got != "two\n" {
				t.Errorf("a.txt is %q", got)
			}
			if damage == nil && strings.Contains(told.String(), "damaged") {
				t.Errorf("an intact mirror was discarded: %s", told.String())
			}
		})
	}
}
