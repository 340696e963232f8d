package checkout

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestLimit(t *testing.T) {
	t.Parallel()
	repo, _, _ := repository(t)
	write(t, filepath.Join(repo, "b", "notes.md"), "notes\n")
	write(t, filepath.Join(repo, "bb", "d.txt"), "d\n")
	err := os.Symlink("../a.txt", filepath.Join(repo, "bb", "l"))
	if err != nil {
		t.Fatal(err)
	}
	sha := commit(t, repo)
	for name, c := range map[string]struct {
		sources    ci.Filter
		want, said string
	}{
		"every file":      {nil, "a.txt b b/c.txt b/notes.md bb bb/d.txt bb/l", "no .git"},
		"a directory":     {ci.Filter{"b", "!**/*.md"}, "b b/c.txt", "(1 in total)"},
		"only exclusions": {ci.Filter{"!b"}, "a.txt bb bb/d.txt bb/l", "(3 in total)"},
		"a link":          {ci.Filter{"bb/l"}, "bb bb/l", `does not have "a.txt"`},
		"one mistyped":    {ci.Filter{"a.txt", "lbs"}, "a.txt", "lbs selects no file"},
		"all mistyped":    {ci.Filter{"lbs", ".git"}, "", "sources selects no file"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := New(Config{Dir: t.TempDir(), Paths: true})
			var said string
			ws, err := m.Prepare(t.Context(), Request{
				Attempt: "a", Tenant: "t", Workflow: "w", Step: "s", Source: ci.Source{Repo: repo, SHA: sha},
				Checkout: ci.Checkout{Path: "src"}, Limit: &Limit{Sources: c.sources},
			}, func(line string) { said += line })
			if (err != nil) != (c.want == "") {
				t.Fatal(err)
			}
			if err != nil {
				said = err.Error()
			}
			var got []string
			err = fs.WalkDir(os.DirFS(filepath.Join(ws.Dir, "src")), ".", func(path string, _ fs.DirEntry, err error) error {
				got = append(got, path)
				return err
			})
			if err != nil || strings.Join(got[1:], " ") != c.want || ws.Mirror != "" || !strings.Contains(said, c.said) {
				t.Errorf("the workspace has %v and the mirror %q, after %q: %v", got, ws.Mirror, said, err)
			}
			err = m.Date(t.Context(), "a")
			if err != nil {
				t.Error(err)
			}
		})
	}
}
