package workflow

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/spec"
)

func TestStartersAreDetectedAndValid(t *testing.T) {
	t.Parallel()
	for _, s := range starters {
		project := t.TempDir()
		for _, file := range append([]string{"Makefile"}, s.files...) {
			if err := os.WriteFile(filepath.Join(project, file), nil, 0o644); err != nil {
				t.Fatal(err)
			}
		}
		for dir, cd := range map[string]string{"": "", "svc/api": "cd svc/api\n", "it's [new]": `cd './it'\''s [new]'` + "\n"} {
			text := detect(project).text(dir, "trunk")
			w, problems := spec.Parse([]byte(text), spec.Options{})
			if len(problems) > 0 {
				t.Fatalf("%v:\n%s\n%v", s.files, text, problems)
			}
			step := w.Steps[0]
			if step.Run != cd+strings.Join(s.run, "\n")+"\n" || w.On.PullRequest == nil || w.On.Push.Names[0] != "trunk" {
				t.Errorf("%v in %q:\n%s", s.files, dir, text)
			}
			if (len(step.Caches) == 0) != (s.kind() == "Makefile") {
				t.Errorf("%v has %d caches", s.files, len(step.Caches))
			}
			for _, c := range step.Caches {
				if strings.Count(text, c.Path) < 2 || dir == "svc/api" && !strings.Contains(c.Key, "hash('svc/api/"+s.kind()+"')") {
					t.Errorf("%v: nothing uses the cache %s, or its key is wrong:\n%s", s.files, c.Path, text)
				}
			}
		}
	}
}
