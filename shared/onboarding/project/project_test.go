package project

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/slipway-ci/slipway/shared/base/scriptshell"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/spec"
)

type files map[string]string

func inspect(f files, tracked ...string) *Project { return inspectWith(f, Options{}, tracked...) }

func inspectWith(f files, o Options, tracked ...string) *Project {
	fsys := fstest.MapFS{}
	for name, text := range f {
		fsys[name] = &fstest.MapFile{Data: []byte(text)}
	}
	return Inspect(fsys, slices.Collect(maps.Keys(f)), tracked, o)
}

func configOf(t *testing.T, p *Project, exposed ...int) (service.Config, string) {
	t.Helper()
	s, err := p.Service(ServiceOptions{Name: "null", Exposed: exposed})
	if err != nil {
		t.Fatal(err)
	}
	file, problems := spec.ParseService([]byte(s.Text), spec.Options{})
	if len(problems) > 0 || file.Service != "null" || file.Build == nil {
		t.Fatalf("%v\n%s", problems, s.Text)
	}
	return file.Default.Config, strings.Join(s.Notes, "\n")
}

var dockerfilePorts = map[string]int{
	"FROM a\nEXPOSE 81": 81,
	"\ufefffrom a\r\nexpose \\\r\n # 1\r\n\r\n 53/udp \\ \r\n 81/TCP\r\n":  81,
	"# escape=`\nFROM a\nWORKDIR c:\\\nEXPOSE `\n 81":                      81,
	"FROM a\nEXPOSE 81\nFROM b":                                            0,
	"FROM a AS Base\nEXPOSE 81\nFROM b\nEXPOSE 82\nFROM --platform=x base": 81,
	"FROM a AS base\nFROM base AS dev\nEXPOSE 81\nFROM base":               0,
	"ARG S=one\nFROM a AS one\nENV P=81\nFROM ${S}\nEXPOSE $P":             81,
	"ARG P=81\nFROM a\nEXPOSE $P":                                          0,
	"ARG P=81\nFROM a\nARG P\nEXPOSE ${P}/tcp":                             81,
	"FROM a\nENV P 81\nARG P=82\nEXPOSE \"$P\"":                            81,
	"FROM a\nARG Q=81\nENV A=\"x y\" P=${Z:-$Q}\nEXPOSE $P":                81,
	"FROM a\nENV P=81\nENV P=82 Q=$P\nEXPOSE $Q":                           81,
	"FROM a\nRUN <<'END' cat\nEXPOSE 82\nEND\nEXPOSE 81":                   81,
	"FROM a\nRUN echo $((1 <<x))\nEXPOSE 81":                               81,
	"FROM a\nEXPOSE 443 9090 81":                                           81,
	"FROM a\nEXPOSE 81 8080":                                               8080,
	"FROM a\nENV PORT=81\nEXPOSE 8080 81":                                  81,
	"FROM a\nENV PORT=81":                                                  81,
	"FROM a\nEXPOSE 81-90 70000":                                           81,
	"FROM docker.io/library/nginx:1":                                       80,
}

func TestPortOfADockerfile(t *testing.T) {
	t.Parallel()
	for text, want := range dockerfilePorts {
		if config, _ := configOf(t, inspect(files{"Dockerfile": text})); config.Port != want {
			t.Errorf("%q: port %d, want %d", text, config.Port, want)
		}
	}
	for text, want := range map[string]int{"FROM a": 80, "FROM a\nEXPOSE 81": 81} {
		if config, _ := configOf(t, inspect(files{"Dockerfile": text}), 80, 81, 443); config.Port != want {
			t.Errorf("%q with the ports of its base: port %d, want %d", text, config.Port, want)
		}
	}
}

func TestHealthcheck(t *testing.T) {
	t.Parallel()
	const base = "FROM a AS base\nHEALTHCHECK --interval=5s \\\n CMD true\n"
	for text, want := range map[string]bool{base: true, base + "FROM base": true, base + "FROM b": false, base + "HEALTHCHECK NONE": false} {
		if config, _ := configOf(t, inspect(files{"Dockerfile": text})); config.Health.Image != want {
			t.Errorf("%q: got %+v", text, config.Health)
		}
	}
}

func TestProcfile(t *testing.T) {
	t.Parallel()
	const web = `gunicorn -b "0.0.0.0:$PORT" 'app:create()' # main`
	config, notes := configOf(t, inspect(files{
		"Dockerfile": "FROM a\nENTRYPOINT [\"tini\"]",
		"Procfile":   "# types\r\nweb:" + web + "\r\nrelease: ./manage migrate\r\nworker: a, \"b c\"\r\nThe_clock: b\r\nrun: c\r\n",
	}))
	if !slices.Equal(config.Command, scriptshell.ForLine(web, false)) || !slices.Equal(config.Before, []string{"./manage", "migrate"}) {
		t.Errorf("got %+v", config)
	}
	if w := config.Process("worker"); w == nil || !slices.Equal(w.Command, []string{"a,", "b c"}) || w.Replicas != 0 {
		t.Errorf("got %+v", config.Processes)
	}
	if !strings.Contains(notes, "not converted: run") {
		t.Errorf("notes:\n%s", notes)
	}
	if config.Port != defaultPort || !strings.Contains(notes, "will not run: the-clock, worker") || !strings.Contains(notes, "ENTRYPOINT") {
		t.Errorf("port %d, notes:\n%s", config.Port, notes)
	}
	for command, want := range map[string]int{"serve --port 5001": 5001, "gunicorn -b :5001 a": 5001, "serve -p ${PORT:-5001}": 81} {
		if config, _ := configOf(t, inspect(files{"Dockerfile": "FROM a\nEXPOSE 81", "Procfile": "web: " + command})); config.Port != want {
			t.Errorf("%s: port %d, want %d", command, config.Port, want)
		}
	}
	if err := parseProcfile("web: a\n./server").err; err == nil || !strings.Contains(err.Error(), "Procfile:2") {
		t.Errorf("got %v", err)
	}
	if _, err := inspect(files{"Dockerfile": "", "Procfile": `web: echo "a`}).Service(ServiceOptions{Name: "a"}); err == nil {
		t.Error("an unclosed quote was accepted")
	}
}

func TestRecipes(t *testing.T) {
	t.Parallel()
	const (
		server = "package main\nimport \"net/http\"\nfunc main() { dial(\"localhost:5432\"); http.ListenAndServe(\":9000\", nil) }"
		start  = `"scripts": {"start": "node dist/main.js", "build": "tsc"}`
		flask  = "from flask import Flask\napp = Flask(__name__)"
	)
	for name, c := range map[string]struct {
		files files
		port  int
		want  []string // in the Dockerfile; not in it after a !
	}{
		"go under cmd": {files{
			"go.mod": "module example.com/shop/v2\ngo 1.22.1\ntoolchain go1.23.4", "cmd/admin/main.go": "package main", "cmd/shopd/main.go": server,
			"gen.go": "//go:build ignore\n\npackage main", "sub/go.mod": "", "sub/main.go": server, "templates/a.html": "",
		}, 9000, []string{"golang:1.23-bookworm", "-o /out/shopd ./cmd/shopd", " /src /app\n", "!admin"}},
		"go with a Procfile": {files{
			"go.mod": "module example.com/shop/v2\ngo 1.16", "main.go": "package main", "cmd/migrate/main.go": "package main",
			"Procfile": "web: bin/shop\nrelease: migrate",
		}, 8080, []string{"golang:1.26", "-o /out/shop .\n", "/out/migrate", `CMD ["/app/bin/shop"]`}},
		"go worker": {files{"go.mod": "module w", "main.go": "package main"}, 0, []string{"!EXPOSE"}},
		"npm": {
			files{"package.json": `{"engines": {"node": ">=18 <23"}, ` + start + `}`, "package-lock.json": "", "src/main.ts": "app.listen(4100)"},
			4100,
			[]string{"node:22-slim", "COPY package.json package-lock.json ./\nRUN npm ci", "npm run build", `CMD ["node", "dist/main.js"]`},
		},
		"npm without a lock file": {
			files{"package.json": `{"scripts": {"postinstall": "x"}}`, ".nvmrc": "lts/iron\r\n", "server.js": "s.listen(process.env.PORT || 81)"},
			3000,
			[]string{"node:20 AS", "COPY . .\nRUN npm install", `"server.js"`, "!run build"},
		},
		"pnpm": {
			files{
				"package.json":   `{"packageManager": "pnpm@9.1.0+sha512.ab", ` + start + `}`,
				"pnpm-lock.yaml": "", "yarn.lock": "", ".nvmrc": "v20.11.1",
			},
			3000,
			[]string{"node:20.11.1-slim\nWORKDIR", "pnpm@9.1.0\n", "pnpm install --frozen-lockfile"},
		},
		"pnpm at run time": {
			files{"package.json": `{}`, "pnpm-lock.yaml": "lockfileVersion: '6.0'", "Procfile": "web: pnpm serve", "requirements.txt": ""},
			3000,
			[]string{"slim\nRUN npm install --global pnpm@8\n"},
		},
		"yarn 1": {
			files{"package.json": `{"scripts": {"start": "next start -p 4000"}}`, "yarn.lock": ""}, 4000, []string{"--frozen-lockfile", `"npm"`},
		},
		"yarn 4": {files{"package.json": "{" + start + "}", "yarn.lock": "#\n__metadata:"}, 3000, []string{"--immutable", "cli-dist@4"}},
		"django": {files{
			"requirements.txt": "\xff\xfep\x00sycopg2==2.9\r\nwhitenoise\n# gunicorn", "runtime.txt": "python-3.11.7",
			"package.json": vitePackage,
			"manage.py":    `setdefault('DJANGO_SETTINGS_MODULE', 'shop.settings.dev')`, "shop/wsgi.py": "",
		}, 8000, []string{"python:3.11-slim", "0.0.0.0:$PORT shop.wsgi", "no-cache-dir gunicorn", "libpq5", "collectstatic"}},
		"flask": {
			files{"requirements.txt": "Gunicorn>=20\npsycopg2-binary\n-r more.txt", "tests/a.py": flask, "web/site.py": flask},
			8000,
			[]string{"web.site:app", "COPY . .\nRUN /opt", "!no-cache-dir gunicorn", "!libpq5"},
		},
		"flask factory with Poetry": {files{
			"pyproject.toml": "[tool.poetry.dependencies]\npython = \"~3.11\"", "poetry.lock": "",
			"blog/__init__.py": "def create_app(test_config=None):\n    app = Flask(__name__)",
		}, 8000, []string{"python:3.11 AS", "--only main --no-root", "blog:'create_app()'"}},
		"fastapi with uv": {files{
			"pyproject.toml": "requires-python = \">=3.10,<3.13\"", "uv.lock": "", "src/shop/main.py": "api: FastAPI = FastAPI()",
		}, 8000, []string{"python:3.12 AS", "uv sync", "--host 0.0.0.0 --port $PORT shop.main:api", "PYTHONPATH=/app/src"}},
	} {
		p := inspect(c.files)
		if p.Recipe == nil {
			t.Errorf("%s: %s", name, p.Unbuildable)
			continue
		}
		for _, want := range append(c.want, "\nUSER ", "\nCMD [") {
			if text, absent := strings.CutPrefix(want, "!"); strings.Contains(p.Recipe.Dockerfile, text) == absent {
				t.Errorf("%s: want %q in:\n%s", name, want, p.Recipe.Dockerfile)
			}
		}
		if config, _ := configOf(t, p); config.Port != c.port {
			t.Errorf("%s: port %d, want %d", name, config.Port, c.port)
		}
	}
}

func TestEnvFilesInTheImage(t *testing.T) {
	t.Parallel()
	const scripts = `"scripts": {"start": "node a.js", "build": "b"}`
	for dependency, want := range map[string]string{"next": ".env.production\n", "express": ""} {
		r := inspect(files{
			"package.json": `{"dependencies": {"` + dependency + `": "1"}, ` + scripts + `}`,
			".env":         "", ".env.production": "", ".env.staging": "", ".env.example": "",
		}, ".env.production", ".env.staging").Recipe
		if _, admitted, _ := strings.Cut(r.Dockerignore, "!"); admitted != want || !strings.Contains(r.Dockerignore, "\n**/.env*\n") {
			t.Errorf("%s:\n%s", dependency, r.Dockerignore)
		}
		if len(r.IgnoreNotes) != 3 || strings.Contains(r.IgnoreNotes[1], "is in the image") != (want != "") {
			t.Errorf("%s: %q", dependency, r.IgnoreNotes)
		}
	}
}

func TestRegistrySettingsStayInTheBuildStage(t *testing.T) {
	t.Parallel()
	for start, want := range map[string]string{"node a.js": ".npmrc .yarnrc.yml a/.npmrc", "yarn serve": ".npmrc a/.npmrc"} {
		text := inspect(files{
			"package.json": `{"scripts": {"start": "` + start + `"}}`, "yarn.lock": "", ".npmrc": "", ".yarnrc.yml": "", "a/.npmrc": "",
		}).Recipe.Dockerfile
		if !strings.Contains(text, "yarn.lock .npmrc .yarnrc.yml ./") || !strings.Contains(text, "RUN rm -rf node_modules .next/cache "+want+"\n\nFROM") {
			t.Errorf("%s:\n%s", start, text)
		}
	}
}

func TestLibrariesAreNotServices(t *testing.T) {
	t.Parallel()
	for want, f := range map[string]files{
		"no main package": {"go.mod": "module a", "a.go": "package a", "examples/a/main.go": "package main"},
		"no start script": {"package.json": `{"main": "index.js"}`, "index.js": "exports.a = 1"},
		"not valid":       {"package.json": `{`},
		"Procfile":        {"pyproject.toml": "", "a/__init__.py": ""},
		"not a Go":        {"main.c": ""},
	} {
		if p := inspect(f); p.Recipe != nil || !strings.Contains(p.Unbuildable, want) {
			t.Errorf("%v: got %+v, want %q", f, p, want)
		}
	}
}

func TestLoopbackListenerIsNoted(t *testing.T) {
	t.Parallel()
	for code, want := range map[string]bool{`app.listen(3000, "127.0.0.1")`: true, `app.listen(3000, () => log("localhost:3000"))`: false} {
		notes := inspect(files{"package.json": "{}", "server.js": code}).Recipe.Notes
		if strings.Contains(strings.Join(notes, "\n"), "listen on localhost") != want {
			t.Errorf("%s: %q", code, notes)
		}
	}
}

func TestPickVersion(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"20.x": "20", "^18.17 || ^20.3": "20", ">=18": "24", "20.11.1": "20.11.1", "23": "23", "lts": "",
	} {
		if got := pickVersion(text, nodeLines); got != want {
			t.Errorf("Node %s: got %q, want %q", text, got, want)
		}
	}
	for text, want := range map[string]string{"~=3.10": "3.13", "~=3.10.2": "3.10", "==3.11.*": "3.11", ">=3.14": "3.14", "^3.9": "3.13"} {
		if got := pickVersion(text, pythonLines); got != want {
			t.Errorf("Python %s: got %q, want %q", text, got, want)
		}
	}
}

func FuzzProject(f *testing.F) {
	for text := range dockerfilePorts {
		f.Add(text, "web: a --port 81", "My_App.v2")
	}
	f.Add("FROM a\nENV A=aaaaaaaa\n"+strings.Repeat("ENV A=$A$A\n", 60), "release: true", "2048 "+strings.Repeat("é-a", 30))
	f.Fuzz(func(t *testing.T, dockerfile, procs, directory string) {
		name := Name(directory)
		if err := service.CheckName("service", name); err != nil {
			t.Fatal(err)
		}
		pickVersion(procs, pythonLines)
		p := &Project{Dockerfile: "Dockerfile", image: parseDockerfile(dockerfile, ci.Build{})}
		_, err := p.Service(ServiceOptions{Name: name})
		if err != nil {
			t.Fatalf("only a Procfile can make the service file invalid: %v", err)
		}
		p.procfile = parseProcfile(procs)
		_, _ = p.Service(ServiceOptions{Name: name}) // must not panic
	})
}
