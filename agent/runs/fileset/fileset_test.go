package fileset

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestFind(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, name := range []string{"o/app", "o/a.env", "o/sub/b.env", "p/[id].js", "p/i.js", "real/bin/tool"} {
		file := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, nil, 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	for name, target := range map[string]string{"lock": "o/app", "rel": "real", "abs": dir + "/real", "out": t.TempDir(), "real/self": ".", "loop": "loop"} {
		if err := os.Symlink(target, filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = root.Close() })
	const all = "o/a.env o/app o/sub/b.env"
	for _, c := range []struct{ patterns, files, warning string }{
		{"o", all, ""},
		{"o/", all, ""},
		{"./o", all, ""},
		{"o/*", all, ""},
		{"o/**", all, ""},
		{"o/**/*", all, ""},
		{"{o,none}/**", all, ""},
		{dir + "/o", all, ""},
		{"o o/app", all, ""},
		{"**/*.env", "o/a.env o/sub/b.env", ""},
		{"**.env", "o/a.env o/sub/b.env", ""},
		{"o/**b.env", "o/sub/b.env", ""},
		{"o !**.env", "o/app", ""},
		{"o/** !o/*.env", "o/app o/sub/b.env", ""},
		{"o !**/*.env", "o/app", ""},
		{"o !./o/sub/", "o/a.env o/app", ""},
		{"!**/*.env o", "o/app", ""},
		{"o !**/*.env o/a.env", "o/a.env o/app", ""},
		{"p/[id].js", "p/[id].js", ""},
		{"p/[ix].js", "p/i.js", ""},
		{"lock", "lock", ""},
		{"rel/bin", "rel/bin/tool", ""},
		{"abs/bin/*", "abs/bin/tool", ""},
		{"abs/**/tool", "abs/bin/tool", ""},
		{"real", "real/bin/tool", ""},
		{"rel", "rel/bin/tool", "rel/self is left out"},
		{"ab*", "", "abs is left out: it is a link to a directory"},
		{"out", "", "leaves the workspace"},
		{"out/*", "", "matches no file"},
		{"loo*", "", "loop of links"},
		{"../x", "", "outside of the workspace"},
		{"o misspelt", all, "misspelt matches no file"},
		{"o !misspelt", all, "!misspelt excludes no file"},
	} {
		var warned, files []string
		set, err := Find(t.Context(), root, strings.Fields(c.patterns), func(line string) { warned = append(warned, line) })
		for _, f := range set.Files {
			files = append(files, f.Path)
		}
		slices.Sort(files)
		said := strings.Join(warned, "\n")
		if err != nil || strings.Join(files, " ") != c.files || !strings.Contains(said, c.warning) || c.warning == "" && said != "" {
			t.Errorf("%s: got %v, warnings %q, error %v; want %s and %q", c.patterns, files, said, err, c.files, c.warning)
		}
	}
}
