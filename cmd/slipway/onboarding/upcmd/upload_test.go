package upcmd

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// checkPlan compares the upload of the working directory, and the beginnings of its notes and warnings.
func checkPlan(t *testing.T, files string, messages ...string) {
	t.Helper()
	p, err := onlyPlan(t, options{})
	if err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(slices.Sorted(slices.Values(p.upload.Files)), " "); got != files {
		t.Errorf("uploads %q, want %q", got, files)
	}
	if got := slices.Concat(p.notes, p.warnings); !slices.EqualFunc(got, messages, strings.HasPrefix) {
		t.Errorf("prints %q, want %q", got, messages)
	}
}

func TestLocalFilesAreSentOnlyIfTracked(t *testing.T) {
	root := t.TempDir()
	write(t, root, map[string]string{
		".env": "", "web/Dockerfile": "FROM a", "web/.env": "", "web/a/.env.prod.local": "", "web/.env.example": "", "web/kept/.env": "",
		"web/node_modules/a/.env": "", "web/node_modules/patched": "", "web/.venv/a": "", "web/py/pyvenv.cfg": "", "web/py/lib/a": "",
		"web/pyvenv.cfg": "",
	})
	git(t, root, "init", "--quiet")
	git(t, root, "add", "--force", "web/kept/.env", "web/node_modules/patched")
	t.Chdir(filepath.Join(root, "web"))
	checkPlan(t, "web/.env.example web/Dockerfile web/kept/.env web/node_modules/patched web/pyvenv.cfg",
		"web/.env is not uploaded", "web/a/.env.prod.local is not uploaded")
}

func TestOtherRepositories(t *testing.T) {
	root := t.TempDir()
	write(t, root, map[string]string{"Dockerfile": "FROM a", "lib/a": "", "lib/.env": "", "nested/a": ""})
	git(t, root+"/nested", "init", "--quiet")
	git(t, root+"/lib", "init", "--quiet")
	git(t, root+"/lib", "add", "a")
	git(t, root+"/lib", "commit", "--quiet", "-m", "one")
	t.Chdir(root)
	const nested, submodule = "the files of nested are not uploaded", "the files of submodule lib are not uploaded; "
	checkPlan(t, "Dockerfile lib/ nested/", "the files of lib are not uploaded", nested)

	git(t, root, "init", "--quiet")
	git(t, root, "add", "lib")
	build := func(text string) {
		write(t, root, map[string]string{".slipway/service.yaml": "service: a\ndeploy: {}\nbuild: " + text})
	}
	build("{ checkout: { submodules: false } }")
	checkPlan(t, ".slipway/service.yaml Dockerfile lib nested/", submodule+"set", nested)
	build("lib")
	if _, err := onlyPlan(t, options{}); err == nil || !strings.Contains(err.Error(), submodule) {
		t.Errorf("a context in a submodule: %v", err)
	}
	build("{ checkout: { submodules: true } }")
	checkPlan(t, ".slipway/service.yaml Dockerfile lib lib/a nested/", "lib/.env is not uploaded", nested)
	if err := os.RemoveAll("lib/.git"); err != nil {
		t.Fatal(err)
	}
	checkPlan(t, ".slipway/service.yaml Dockerfile lib nested/", submodule+"run", nested)
}
