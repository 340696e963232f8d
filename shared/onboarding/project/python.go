package project

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
)

// pythonLines are the versions in the order of preference. The newest often lacks wheels for pinned dependencies.
var pythonLines = []string{"3.13", "3.12", "3.14", "3.11", "3.10", "3.9", "3.8"}

var (
	pythonTest     = regexp.MustCompile(`(^|/)(test_[^/]*|[^/]*_test)\.py$`)
	pythonPin      = regexp.MustCompile(`^(?:c?python[-@]?)?(3\.\d+)`)
	pythonRange    = regexp.MustCompile(`(?m)^\s*(?:requires-python|python|python_version)\s*=\s*["']([^"']+)["']`)
	pythonLocal    = regexp.MustCompile(`(?m)^\s*(-[rcef]|--(req|con|edit|find)|\.)|file:|\b(path|dynamic)\s*=|\bworkspace\b`)
	pythonScripts  = regexp.MustCompile(`(?m)^\[(project|tool\.poetry)\.scripts\]`)
	djangoSettings = regexp.MustCompile(`DJANGO_SETTINGS_MODULE["'],\s*["'](\w+)`)
	pythonApp      = lazyregexp.New(`(?m)^(\w+)(?:, *\w+)*\s*(?::[^=\n]+)?=\s*(?:\w+\.)?` +
		`(Flask|FastAPI|Starlette|FastHTML|fast_app|Quart|Litestar|create_app|make_app)\(`)
	pythonFactory   = regexp.MustCompile(`(?m)^def (create_app|make_app)\((?:\s*\*{0,2}\w+(?::[^=,)]+)?=[^,)]*,?)*\s*\)`)
	pythonServer    = regexp.MustCompile(`serve_forever\(|run_app\(|\.run\(.*port|\.listen\(`)
	pythonReadsPort = regexp.MustCompile(`["']PORT["']`)
	pythonPort      = regexp.MustCompile(`(?i:\bport)\s*=\s*(\d{2,5})\b|["'],\s*(\d{2,5})\)`)
)

const pythonPortDefault = 8000

var pythonLanguage = language{
	name: "Python", manifests: "requirements.txt pyproject.toml Pipfile Pipfile.lock", hints: "main.py app.py server.py manage.py",
	programs: "python python3 gunicorn uvicorn hypercorn daphne flask fastapi streamlit waitress-serve", detect: pythonRecipe,
}

const pythonTemplate = `
FROM {{.Toolchain}} AS build
WORKDIR /app
ENV PYTHONDONTWRITEBYTECODE=1
RUN python -m venv /opt/venv
{{args}}
{{range .Tools}}
{{run .}}
{{end}}
{{install .Files .Install}}
{{run .Finish}}
{{assets}}
{{with .Collect}}{{run .}}{{end}}
{{clean "node_modules .venv"}} && ln -s /opt/venv .venv
FROM {{.Toolchain}}-slim
{{apt .Packages}}
{{home .User}}
COPY --from=build /opt/venv /opt/venv
COPY --from=build --chown={{.User}} /app /app
ENV PATH=/app/.venv/bin:$PATH HOME=/tmp PYTHONUNBUFFERED=1{{if .Src}} PYTHONPATH=/app/src{{end}}
{{start .User}}
`

func pythonManifest(s source) string {
	return s.read("requirements.txt") + "\n" + s.read("pyproject.toml") + "\n" + s.read("Pipfile")
}

func pythonRecipe(s source) (*Recipe, error) {
	manifest := pythonManifest(s)
	r := newRecipe(s, pythonTemplate, "**/__pycache__", ".venv", "venv")
	version, origin := pythonVersion(s, manifest)
	r.Toolchain = "python:" + version
	r.note("Python %s, %s", version, origin)
	r.port = pythonPortDefault
	r.inHome = s.sub(s.home).first("requirements.txt", "pyproject.toml", "Pipfile") == ""
	if s.web == "" {
		entry, err := pythonEntryPoint(s, manifest)
		if err != nil {
			return nil, err
		}
		r.command = entry.command
		r.note("the application is in %s", entry.file)
		if !strings.Contains(r.command, "$PORT") {
			r.port = r.sourcePort(s.read(entry.file), pythonReadsPort, pythonPort, r.port)
		}
	}
	if strings.Contains(r.command, "$PORT") || (s.web != "" && commandPort(s.web) == 0) {
		r.note("port %d, which the command receives as PORT", r.port)
	}
	r.pythonInstall(s, manifest)
	if manage := s.match("manage.py */manage.py"); djangoSettings.MatchString(s.read(manage)) {
		r.django(manage, requires(s, manifest, "whitenoise"))
	}
	r.warnOfSchema(s)
	r.values["Packages"] = pythonLibraries(s, manifest)
	r.values["Src"] = s.hasDir("src")
	return r, nil
}

var (
	schemaScript  = lazyregexp.New(`(^|/)((create|init|setup)_?(db|database|tables)|db_?(create|init|setup))\.py$`)
	schemaCommand = lazyregexp.New(`\b(alembic|db)\b.* upgrade\b`)
)

// warnOfSchema names migrations, or a script that creates the tables, if no process runs them.
func (r *Recipe) warnOfSchema(s source) {
	commands := s.withScripts(s.commands)
	if schemaCommand.MatchString(commands) {
		return
	}
	for _, name := range s.sources(".py", ".ini") {
		definesSchema := path.Base(name) == "alembic.ini" || schemaScript.MatchString(name)
		if definesSchema && s.inHome(name) && !strings.Contains(commands, strings.TrimSuffix(path.Base(name), ".py")) {
			r.warn("%s seems to set up the database, and no command uses it; unless the application creates its tables, "+
				"do that in deploy.before, or in the service's command if the database is a file", name)
			return
		}
	}
}

func (r *Recipe) django(manage string, whiteNoise bool) {
	r.note("Django must list the service's host name in ALLOWED_HOSTS; `before` in the service file can run its migrations")
	if !whiteNoise {
		r.warn("Django does not serve static files in production; if the pages need any, add WhiteNoise to the project")
		return
	}
	r.values["Collect"] = "SECRET_KEY=${SECRET_KEY:-only-for-the-build} DJANGO_SECRET_KEY=${DJANGO_SECRET_KEY:-only-for-the-build} " +
		"/opt/venv/bin/python " + manage + " collectstatic --noinput"
}

// The ways to install a project's dependencies. The first word is the program.
const (
	uvManager        = "uv sync"
	poetryManager    = "poetry"
	pipManager       = "pip"
	pipenvManager    = "pipenv"
	pdmManager       = "pdm"
	pyprojectManager = "uv pip"
)

// pythonManager returns one of them, or "" for a project that lists no dependencies.
func pythonManager(s source) string {
	switch {
	case s.has("uv.lock"):
		return uvManager
	case s.has("poetry.lock"), strings.Contains(s.read("pyproject.toml"), "[tool.poetry") && !s.has("requirements.txt"):
		return poetryManager
	case s.has("requirements.txt"):
		return pipManager
	case s.first("Pipfile", "Pipfile.lock") != "":
		return pipenvManager
	case s.has("pdm.lock"):
		return pdmManager
	case s.has("pyproject.toml"):
		return pyprojectManager
	}
	return ""
}

// pythonInstall chooses the commands that install the dependencies into /opt/venv.
func (r *Recipe) pythonInstall(s source, manifest string) {
	var tool, files, install, finish string
	pyproject := s.read("pyproject.toml")
	switch pythonManager(s) {
	case uvManager:
		const sync = "UV_PROJECT_ENVIRONMENT=/opt/venv uv sync --python /opt/venv/bin/python --frozen --inexact --no-dev"
		tool, files, install, finish = "uv", "pyproject.toml uv.lock", sync+" --no-install-project", sync
	case poetryManager:
		tool, files = "poetry", s.present("pyproject.toml", "poetry.lock")
		install = "VIRTUAL_ENV=/opt/venv poetry install --only main --no-root"
		if pythonScripts.MatchString(pyproject) {
			finish = "VIRTUAL_ENV=/opt/venv poetry install --only-root"
		}
	case pipManager:
		files, install = "requirements.txt", "/opt/venv/bin/pip install --no-cache-dir -r requirements.txt"
	case pipenvManager:
		tool, files = "pipenv", s.present("Pipfile", "Pipfile.lock")
		install = "pipenv requirements > /tmp/requirements.txt && /opt/venv/bin/pip install --no-cache-dir -r /tmp/requirements.txt"
		if !s.has("Pipfile.lock") {
			install = "pipenv lock && " + install
		}
	case pdmManager:
		tool, files = "pdm", "pyproject.toml pdm.lock"
		install = "pdm export --prod -o /tmp/requirements.txt && /opt/venv/bin/pip install --no-cache-dir -r /tmp/requirements.txt"
	case pyprojectManager: // pip cannot install only the dependencies, and an application is often not a valid package
		tool, files, install = "uv", "pyproject.toml", "uv pip install --python /opt/venv/bin/python -r pyproject.toml"
		if pythonScripts.MatchString(pyproject) {
			finish = "uv pip install --python /opt/venv/bin/python --no-deps ."
		}
	}
	var tools []string
	if tool != "" {
		tools = append(tools, "pip install --no-cache-dir "+tool)
	}
	for _, program := range []string{"gunicorn", "uvicorn", "uv", "poetry", "pipenv"} {
		if mentions(s.withScripts(r.command), program) && !requires(s, manifest, program) {
			tools = append(tools, "/opt/venv/bin/pip install --no-cache-dir "+program)
			r.note("%s is installed, although the project does not list it", program)
		}
	}
	if install != "" {
		r.note("dependencies are installed from %s with %s", strings.ReplaceAll(files, " ", " and "), cmp.Or(tool, "pip"))
	}
	if pythonLocal.MatchString(manifest) {
		files = ""
	}
	r.values["Tools"] = tools
	r.values["Files"] = files
	r.values["Install"] = install
	r.values["Finish"] = finish
}

// requires reports whether the project lists a package, also in the files under requirements/.
func requires(s source, manifest, name string) bool {
	for _, file := range s.files {
		if strings.HasPrefix(file, "requirements/") {
			manifest += "\n" + s.read(file)
		}
	}
	return regexp.MustCompile(`(?im)^[^#\n]*?(?:^|["'\s])` + name + `(?:$|[\s"'\[=<>~!;@])`).MatchString(manifest)
}

// pythonLibraries returns the Debian packages that compiled database drivers need, each after a space.
func pythonLibraries(s source, manifest string) (packages string) {
	if requires(s, manifest, "psycopg2") || requires(s, manifest, "psycopg") && !strings.Contains(manifest, "binary") {
		packages += " libpq5"
	}
	if requires(s, manifest, "mysqlclient") {
		packages += " libmariadb3"
	}
	return packages
}

// pythonEntry is a file that defines an application, with the command that serves it.
type pythonEntry struct{ file, command string }

// Without --preload, Gunicorn opens its port before it imports the application.
const (
	wsgiServer = "gunicorn --preload --bind 0.0.0.0:$PORT "
	asgiServer = "uvicorn --host 0.0.0.0 --port $PORT "
)

// pythonEntryPoint returns the only application that no other one imports.
func pythonEntryPoint(s source, manifest string) (pythonEntry, error) {
	const maxFiles = 500
	files := slices.DeleteFunc(s.sources(".py"), func(name string) bool {
		return !s.inHome(name) || pythonTest.MatchString(name) || path.Base(name) == "conftest.py"
	})
	if s.has("manage.py") && djangoSettings.MatchString(s.read("manage.py")) { // deeper files belong to Django's applications
		files = slices.DeleteFunc(files, func(name string) bool { return strings.Contains(name, "/") })
	}
	var entries []pythonEntry
	for _, name := range files[:min(len(files), maxFiles)] {
		for _, command := range pythonCommands(s, name, manifest) {
			entries = append(entries, pythonEntry{name, command})
		}
	}
	outermost := slices.DeleteFunc(slices.Clone(entries), func(inner pythonEntry) bool {
		module := path.Base(strings.ReplaceAll(pythonModule(inner.file), ".", "/"))
		imported := regexp.MustCompile(`(?m)^\s*(from|import) ([\w.]*\.)?` + regexp.QuoteMeta(module) + `\s`)
		return slices.ContainsFunc(entries, func(outer pythonEntry) bool {
			return outer.file != inner.file && imported.MatchString(s.read(outer.file))
		})
	})
	if len(outermost) == 1 {
		return outermost[0], nil
	}
	if len(entries) == 0 {
		return pythonEntry{}, noService("no Django, Flask or FastAPI application was found; " + procfileLine("COMMAND"))
	}
	var candidates []candidate
	for _, entry := range entries {
		candidates = append(candidates, candidate{entry.file, procfileLine(entry.command)})
	}
	return pythonEntry{}, ambiguous("the application", candidates)
}

// pythonImportedApp finds the application of an entry point that completes another module's, as by adding its routes.
var pythonImportedApp = regexp.MustCompile(`(?m)^from [\w.]+ import (?:[^#\n]*[ ,])?(app|application) *(?:$|[,#])`)

var pythonLauncher = regexp.MustCompile(`\b(app|application|uvicorn)\.run\(`)

// pythonCommands returns a command for each application that a file defines.
func pythonCommands(s source, name, manifest string) (commands []string) {
	text := s.read(name)
	dir := path.Dir(name)
	settings := submatch(djangoSettings, text)
	if path.Base(name) == "manage.py" && s.has(path.Join(dir, settings, "wsgi.py")) && settings != "" {
		return []string{wsgiServer + strings.TrimPrefix("--chdir "+dir+" ", "--chdir . ") + settings + ".wsgi"}
	}
	wsgi := wsgiServer + pythonModule(name)
	asgi := asgiServer + pythonModule(name)
	if importsSibling(s, name) {
		wsgi = wsgiServer + "--chdir " + dir + " " + pythonModule(path.Base(name))
		asgi = asgiServer + "--app-dir " + dir + " " + pythonModule(path.Base(name))
	}
	for _, m := range pythonApp.FindAllStringSubmatch(text, -1) {
		mounted := regexp.MustCompile(`(?i)mount\([^,]*,\s*(app=|\w+\()?` + m[1] + `\b`)
		fromFactory := m[2] == "create_app" || m[2] == "make_app"
		switch {
		case mounted.MatchString(text):
		case m[2] == "Flask", fromFactory && !requires(s, manifest, "(?:fastapi|starlette|quart|litestar)"):
			commands = append(commands, wsgi+":"+m[1])
		default:
			commands = append(commands, asgi+":"+m[1])
		}
	}
	factory := submatch(pythonFactory, text)
	imported := submatch(pythonImportedApp, text)
	script := slices.Contains([]string{"main.py", "app.py", "server.py", "streamlit_app.py"}, name)
	launchesFramework := pythonLauncher.MatchString(text) && requires(s, manifest, "(?:flask|fastapi)")
	switch {
	case len(commands) > 0:
		return slices.Compact(commands)
	case imported != "" && path.Base(name) == "wsgi.py" && !requires(s, manifest, "(?:fastapi|starlette|quart|litestar)"):
		return []string{wsgi + ":" + imported}
	case imported != "" && path.Base(name) == "asgi.py":
		return []string{asgi + ":" + imported}
	case factory != "" && strings.Contains(text, "FastAPI("):
		return []string{asgi + ":" + factory + " --factory"}
	case factory != "" && strings.Contains(text, "Flask("):
		return []string{wsgi + ":'" + factory + "()'"}
	case script && strings.Contains(text, "import streamlit"):
		return []string{"streamlit run " + name + " --server.address 0.0.0.0 --server.port $PORT --server.headless true"}
	case script && pythonServer.MatchString(text) && !launchesFramework:
		return []string{"python " + name}
	}
	return nil
}

var pythonImport = regexp.MustCompile(`(?m)^\s*(?:from|import) (\w+)`)

// importsSibling reports whether a file in a subdirectory imports a module beside it by its bare name.
func importsSibling(s source, name string) bool {
	dir := path.Dir(name)
	if dir == "." || dir == "src" || s.has(dir+"/__init__.py") {
		return false
	}
	return slices.ContainsFunc(pythonImport.FindAllStringSubmatch(s.read(name), -1), func(m []string) bool {
		return m[1] != path.Base(dir) && (s.has(dir+"/"+m[1]+".py") || s.hasDir(dir+"/"+m[1]))
	})
}

// pythonModule returns the name by which a file is imported. The directory src is on PYTHONPATH.
func pythonModule(file string) string {
	file = strings.TrimSuffix(strings.TrimSuffix(strings.TrimPrefix(file, "src/"), ".py"), "/__init__")
	return strings.ReplaceAll(file, "/", ".")
}

var djangoPin = regexp.MustCompile(`(?im)^(?:name = "django"\nversion = "|[ \t"']*django *== *)(\d+\.\d+)`)

// djangoPython has the newest Python for each release of Django before 4.2.
var djangoPython = map[string]string{
	"1.8": "3.5", "1.9": "3.5", "1.10": "3.5", "1.11": "3.7", "2.0": "3.7", "2.1": "3.7", "2.2": "3.9",
	"3.0": "3.9", "3.1": "3.9", "3.2": "3.10", "4.0": "3.10", "4.1": "3.11",
}

func pythonVersion(s source, manifest string) (version, origin string) {
	for _, file := range []string{".python-version", "runtime.txt"} {
		if m := pythonPin.FindStringSubmatch(firstSetting(s.read(file))); m != nil {
			return m[1], "from " + file
		}
	}
	if pinned := s.toolVersion("python"); pinned != "" {
		return pinned, "from the version manager's file"
	}
	required := submatch(pythonRange, manifest)
	newest, pin := newestPython(s, manifest)
	if newest != "" && pickVersion(cmp.Or(required, "*"), []string{newest}) == newest {
		return newest, "the newest that " + pin + " supports"
	}
	if required != "" {
		if version = pickVersion(required, pythonLines); version != "" {
			return version, "for the requirement " + required
		}
	}
	return pythonLines[0], "because the project names no version"
}
