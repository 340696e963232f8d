package workflowcmd

import (
	"maps"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/slipway-ci/slipway/shared/onboarding/project"
	"github.com/slipway-ci/slipway/shared/spec"
)

type tree map[string]string

const (
	nodeTests  = `{"scripts": {"test": "node --test"}}`
	pythonCase = "def test_a(): pass"
	managePy   = `setdefault("DJANGO_SETTINGS_MODULE", "shop.settings")`
)

// starterCases have the texts that a workflow must have, or after a ! must not have. Without any, the project has no tests.
var starterCases = map[string]struct {
	files tree
	want  []string
}{
	"Go":                      {tree{"go.mod": "go 1.24", "go.sum": "", "a_test.go": ""}, []string{"golang:1.24", "go test ./...", "go.sum", "tool_cache: [go]"}},
	"Go without GOCACHEPROG":  {tree{"go.mod": "go 1.23", "a_test.go": ""}, []string{"GOCACHE:", "!tool_cache"}},
	"Turborepo":               {tree{"package.json": nodeTests, "turbo.json": ""}, []string{"tool_cache: [turbo]"}},
	"Nx":                      {tree{"package.json": nodeTests, "nx.json": ""}, []string{"tool_cache: [nx]"}},
	"Go without tests":        {files: tree{"go.mod": "", "vendor/a/a_test.go": ""}},
	"npm":                     {tree{"package.json": nodeTests, "package-lock.json": ""}, []string{"npm ci", "npm test", "mode: shared"}},
	"pnpm on Node 26":         {tree{"package.json": nodeTests, "pnpm-lock.yaml": "", ".nvmrc": "26"}, []string{"node:26", "--global pnpm@9", "!corepack"}},
	"Yarn 1":                  {tree{"package.json": nodeTests, "yarn.lock": ""}, []string{"--global yarn@1", "yarn test", "mode: snapshot", "!--mutex"}},
	"Yarn 4":                  {tree{"package.json": nodeTests, "yarn.lock": "\n__metadata:"}, []string{"cli-dist@4", "--immutable"}},
	"Bun's own runner":        {tree{"package.json": "{}", "bun.lock": "", "a.test.ts": ""}, []string{"bun test"}},
	"a watching script":       {tree{"package.json": `{"scripts": {"test": "jest --watchAll -i"}}`}, []string{"npx -c 'jest -i'"}},
	"npm's placeholder":       {files: tree{"package.json": `{"scripts": {"test": "echo \"Error: no test specified\" && exit 1"}}`}},
	"a script that is green":  {files: tree{"package.json": `{"scripts": {"test": "echo ok; exit 0"}}`}},
	"a template's runner":     {files: tree{"package.json": `{"scripts": {"test": "jest"}, "devDependencies": {"jest": "29"}}`}},
	"pip":                     {tree{"requirements.txt": "", "requirements-dev.txt": "", "tests/test_a.py": pythonCase}, []string{"-r requirements-dev.txt", "-m pytest"}},
	"Python's tests.py":       {tree{"requirements.txt": "", "tests.py": pythonCase}, []string{"python_files=test*.py"}},
	"a script named as tests": {files: tree{"requirements.txt": "", "test_connection.py": "print(1)"}},
	"uv":                      {tree{"uv.lock": "", "pyproject.toml": "[dependency-groups]\ntest = []", "a_test.py": pythonCase}, []string{"uv sync", "--group test"}},
	"Poetry":                  {tree{"poetry.lock": "", "a_test.py": pythonCase}, []string{"poetry install"}},
	"Pipenv":                  {tree{"Pipfile": "", "a_test.py": pythonCase}, []string{"pipenv requirements --dev"}},
	"a Python package":        {tree{"setup.py": "", "a_test.py": pythonCase}, []string{"pip install -e ."}},
	"Django's empty tests.py": {files: tree{"requirements.txt": "", "manage.py": managePy, "a/tests.py": "from django.test import TestCase"}},
	"RSpec":                   {tree{"Gemfile": "", "spec/a_spec.rb": ""}, []string{"bundle exec rspec", "!-Itest"}},
	"only Ruby's helper":      {files: tree{"Gemfile": "", "test/test_helper.rb": ""}},
	"Maven":                   {tree{"pom.xml": "<java.version>17<", "src/test/java/A.java": ""}, []string{"temurin-17", "verify", "mode: snapshot"}},
	"Gradle":                  {tree{"gradlew": "", "gradle/wrapper/gradle-wrapper.jar": "", "a/src/test/A.kt": ""}, []string{"./gradlew --no-daemon", "tool_cache: [gradle]"}},
	"Rust":                    {tree{"Cargo.toml": "", "Cargo.lock": "", "src/a.rs": "#[tokio::test]"}, []string{"cargo test --workspace --locked", "mode: snapshot"}},
	"make":                    {tree{"Makefile": "check test: all"}, []string{"make test"}},
	"make beside CMake":       {files: tree{"Makefile": "test: demo", "CMakeLists.txt": ""}},
	"make without tests":      {files: tree{"Makefile": "all:"}},
	"Django with PostgreSQL": {
		tree{"requirements.txt": "psycopg2-binary", "manage.py": managePy, "shop/settings.py": "env.db()", "a/tests.py": pythonCase},
		[]string{"manage.py test", "postgres:17"},
	},
	"Rails with MySQL": {
		tree{"Gemfile": "", "config/application.rb": "", "bin/rails": "", "config/database.yml": "  adapter: mysql2", "test/a_test.rb": ""},
		[]string{"mysql2://", "db:migrate", "bin/rails test"},
	},
	"Laravel with assets": {
		tree{"composer.json": "{}", "artisan": "", ".env.example": "", "phpunit.xml": "", "tests/ATest.php": "", "package.json": `{"scripts": {"build": "x"}}`},
		[]string{"pdo_pgsql", "key:generate", "npm run build", "vendor/bin/phpunit"},
	},
	"a workspace": {
		tree{"package.json": `{"workspaces": ["apps/*"]}`, "apps/a/package.json": nodeTests, "apps/b/package.json": "{}"},
		[]string{"(cd apps/a && npm run test)", "!apps/b", "!test-apps"},
	},
	"projects below the top": {
		tree{"api/go.mod": "", "api/a_test.go": "", "web/package.json": nodeTests, "examples/a/package.json": nodeTests},
		[]string{"id: test-api", "id: test-web", "!examples"},
	},
}

func ignoresNothing(string) bool { return false }

func TestStarters(t *testing.T) {
	t.Parallel()
	for name, c := range starterCases {
		t.Run(name, func(t *testing.T) {
			fsys := fstest.MapFS{}
			for file, text := range c.files {
				fsys[file] = &fstest.MapFile{Data: []byte(text)}
			}
			found := project.Inspect(fsys, slices.Collect(maps.Keys(fsys)), nil, project.Options{})
			for dir, cd := range map[string]string{"": "", "svc/api": "cd svc/api", "it's [new]": `cd './it'\''s [new]`} {
				var f starterFile
				tested := f.fillWorkflow(found, dir, "trunk", ignoresNothing)
				checkStarter(t, f.text, cd, len(c.want) > 0)
				if tested != (len(c.want) > 0) || tested == strings.Contains(strings.Join(f.Notes, "\n"), "no tests were found") {
					t.Errorf("tested is %t, with the notes %q", tested, f.Notes)
				}
				for _, want := range c.want {
					text, unwanted := strings.CutPrefix(want, "!")
					if dir == "" && strings.Contains(f.text, text) == unwanted {
						t.Errorf("want %q:\n%s", want, f.text)
					}
				}
			}
		})
	}
}

func TestStarterNotes(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		files tree
		want  string
	}{
		"a Node workspace": {
			tree{"package.json": `{"workspaces": ["packages/*"], "scripts": {"test": "node --test"}}`, "packages/db/package.json": "{}"},
			"did not examine packages/db",
		},
		"a Cargo workspace": {tree{"Cargo.toml": "[workspace]", "db/Cargo.toml": "", "db/a.rs": "#[test]"}, "did not examine db"},
		"PostgreSQL":        {tree{"go.mod": "require github.com/lib/pq v1", "a_test.go": ""}, "`ports: [5432]`"},
		"Redis":             {tree{"package.json": `{"scripts": {"test": "node --test"}, "dependencies": {"ioredis": "5"}}`}, "`ports: [6379]`"},
	} {
		t.Run(name, func(t *testing.T) {
			fsys := fstest.MapFS{}
			for file, text := range c.files {
				fsys[file] = &fstest.MapFile{Data: []byte(text)}
			}
			var f starterFile
			f.fillWorkflow(project.Inspect(fsys, slices.Collect(maps.Keys(fsys)), nil, project.Options{}), "", "main", ignoresNothing)
			if !strings.Contains(strings.Join(f.Notes, "\n"), c.want) {
				t.Errorf("want %q, got %q", c.want, f.Notes)
			}
		})
	}
}

func checkStarter(t *testing.T, text, cd string, tested bool) {
	t.Helper()
	w, problems := spec.Parse([]byte(text), spec.Options{})
	if len(problems) > 0 {
		t.Fatalf("%s\n%v", text, problems)
	}
	triggered := w.On != nil && w.On.PullRequest != nil && w.On.Push.Names[0] == "trunk"
	if triggered != tested {
		t.Errorf("only a workflow with tests has triggers:\n%s", text)
	}
	for _, step := range w.Steps {
		err := exec.CommandContext(t.Context(), "sh", "-nc", step.Run).Run()
		if err != nil || !strings.HasPrefix(step.Run, cd) || strings.HasSuffix(step.Run, "exit 1\n") == tested {
			t.Errorf("the script is wrong (%v):\n%s", err, step.Run)
		}
		for _, c := range step.Caches {
			wrongKey := cd == "cd svc/api" && !strings.Contains(c.Key, "hash('svc/api/")
			if strings.Count(text, c.Path) < 2 || wrongKey {
				t.Errorf("nothing uses the cache %s, or its key is wrong:\n%s", c.Path, text)
			}
		}
	}
}
