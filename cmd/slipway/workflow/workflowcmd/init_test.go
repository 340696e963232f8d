package workflowcmd

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/shared/spec"
)

// withoutCluster hides the user's contexts and dev fleet.
func withoutCluster(t *testing.T) {
	t.Helper()
	for _, name := range []string{"XDG_CONFIG_HOME", "XDG_STATE_HOME", "XDG_RUNTIME_DIR"} {
		t.Setenv(name, t.TempDir())
	}
	t.Setenv("SLIPWAY_URL", "")
	t.Setenv("SLIPWAY_TOKEN", "")
}

// initIn runs `slipway init` in a new working directory with the files, and returns what it printed.
func initIn(t *testing.T, o initOptions, files map[string]string) string {
	t.Helper()
	withoutCluster(t)
	t.Chdir(t.TempDir())
	for name, text := range files {
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, []byte(text), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	var out bytes.Buffer
	if err := initProject(t.Context(), &cli.Env{Out: &out, Err: &out, Output: "table"}, o); err != nil {
		out.WriteString(err.Error())
	}
	return out.String()
}

func TestInitRunsOnlyTestsThatExist(t *testing.T) {
	const placeholder = `{"scripts": {"test": "echo \"Error: no test specified\" && exit 1"}}`
	for _, c := range []struct {
		files map[string]string
		want  string // the last command, or "" for none
	}{
		{map[string]string{"package.json": placeholder}, ""},
		{map[string]string{"package.json": placeholder, "go.mod": "module a", "server.js": "s.listen(80)"}, ""},
		{map[string]string{"package.json": "{}", "yarn.lock": ""}, ""},
		{map[string]string{"package.json": `{"scripts": {"test": "jest"}}`, "a.test.js": ""}, "npm test"},
		{map[string]string{"requirements.txt": ""}, ""},
		{map[string]string{"requirements.txt": "", "tests/test_a.py": pythonCase}, "python -m pytest"},
		{map[string]string{"requirements.txt": "", "manage.py": managePy, "Procfile": "web: a", "a/tests.py": pythonCase}, "python manage.py test"},
		{map[string]string{"composer.json": "{}", "qa/phpunit.xml": "", "qa/CartTest.php": ""}, "cd qa && ../vendor/bin/phpunit"},
		{map[string]string{"composer.json": "{}", "phpunit.xml": "", "src/CartTest.php": ""}, "vendor/bin/phpunit"},
		{
			map[string]string{"requirements.txt": "pytest-django", "web/manage.py": `("DJANGO_SETTINGS_MODULE", "a.dev")`, "test_a.py": pythonCase},
			"PYTHONPATH=web python -m pytest --ds=a.dev",
		},
		{
			map[string]string{"requirements.txt": "pytest-django", "manage.py": managePy, "pytest.ini": "addopts = --ds=b", "test_a.py": pythonCase},
			"python -m pytest",
		},
		{map[string]string{"Makefile": "all:"}, ""},
		{map[string]string{"Makefile": "check test: all"}, "make test"},
		{map[string]string{"gradlew": ""}, ""},
		{map[string]string{spec.ServicePath: "service: a\nbuild: web\ndeploy: {}", "web/Dockerfile": "FROM a", "go.mod": "", "a_test.go": ""}, "go test ./..."},
	} {
		for _, o := range []initOptions{{}, {workflowOnly: true}} {
			out := initIn(t, o, c.files)
			text, err := os.ReadFile(workflowPath)
			w, problems := spec.Parse(text, spec.Options{})
			if err != nil || len(problems) > 0 {
				t.Fatalf("%v: %v, %v\n%s", c.files, err, problems, out)
			}
			lines := strings.Split(strings.TrimSpace(w.Steps[0].Run), "\n")
			last, none := lines[len(lines)-1], c.want == ""
			if none && last != missingTests || !none && last != c.want ||
				strings.Contains(out, "no tests were found") != none {
				t.Errorf("%v, %+v: runs %q\n%s", c.files, o, last, out)
			}
			if o.workflowOnly && c.files[spec.ServicePath] == "" && (exists(spec.ServicePath) || exists("Dockerfile")) {
				t.Errorf("%v: --workflow-only wrote more:\n%s", c.files, out)
			}
		}
	}
}

func TestInitKeepsYMLFiles(t *testing.T) {
	files := map[string]string{
		"Dockerfile": "FROM a", ".slipway/service.yml": "service: a\nbuild: .\ndeploy: {}", ".slipway/workflow.yml": "",
	}
	for _, force := range []bool{false, true} {
		out := initIn(t, initOptions{force: force}, files)
		if exists(spec.ServicePath) != force || exists(workflowPath) || !strings.Contains(out, "rename .slipway/service.yml") {
			t.Errorf("force %v:\n%s", force, out)
		}
	}
}

func TestInitNamesIgnoredFiles(t *testing.T) {
	out := initIn(t, initOptions{}, map[string]string{
		".git/HEAD": "ref: refs/heads/main\n", ".git/objects/.keep": "", ".git/refs/.keep": "",
		".gitignore": "shop\n", "compose.yaml": "services: { shop: { image: a }, mailer: { image: b } }",
	})
	if !strings.Contains(out, "git add --force deploy/shop/.slipway/service.yaml") || strings.Contains(out, "ignores deploy/mailer") {
		t.Error(out)
	}
}

func TestServiceProblemWithholdsOnlyServices(t *testing.T) {
	for name, c := range map[string]struct {
		files map[string]string
		want  string
	}{
		"missing env_file": {map[string]string{"compose.yaml": "services: { app: { build: ., env_file: .env } }"}, ".env"},
		"invalid Compose":  {map[string]string{"compose.yaml": "services: ["}, "compose.yaml"},
		"refused key":      {map[string]string{"compose.yaml": "services: { app: { build: ., privileged: true } }"}, "privileged"},
		"invalid Procfile": {map[string]string{"Procfile": "web node server.js"}, "Procfile"},
	} {
		t.Run(name, func(t *testing.T) {
			files := map[string]string{"package.json": `{"scripts": {"start": "node .", "test": "node --test"}}`, "a.test.js": ""}
			maps.Copy(files, c.files)
			out := initIn(t, initOptions{}, files)
			_, refusal, _ := strings.Cut(out, "wrote no service file")
			if !strings.Contains(refusal, c.want) || !strings.HasSuffix(out, "git init && slipway try\n") {
				t.Errorf("want a refusal with %q, and the command:\n%s", c.want, out)
			}
			if !exists(workflowPath) || exists("Dockerfile") || exists(".dockerignore") {
				t.Errorf("want only the workflow:\n%s", out)
			}
		})
	}
}
