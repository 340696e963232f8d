package project

import (
	"cmp"
	"path"
	"regexp"
	"strings"
)

// pythonLines are the versions in the order of preference. The newest often lacks wheels for pinned dependencies.
var pythonLines = []string{"3.13", "3.12", "3.14", "3.11", "3.10", "3.9", "3.8"}

var (
	pythonPin       = regexp.MustCompile(`^(?:c?python[-@]?)?(3\.\d+)`)
	pythonRange     = regexp.MustCompile(`(?m)^\s*(?:requires-python|python|python_version)\s*=\s*["']([^"']+)["']`)
	pythonLocal     = regexp.MustCompile(`(?m)^\s*(-[rcef]|--(req|con|edit|find)|\.)|file:|\b(path|dynamic)\s*=|\bworkspace\b`)
	pythonScripts   = regexp.MustCompile(`(?m)^\[(project|tool\.poetry)\.scripts\]`)
	djangoSettings  = regexp.MustCompile(`DJANGO_SETTINGS_MODULE["'],\s*["'](\w+)`)
	pythonApp       = regexp.MustCompile(`(?m)^(\w+)\s*(?::[^=\n]+)?=\s*(?:\w+\.)?(Flask|FastAPI|Starlette|create_app)\(`)
	pythonFactory   = regexp.MustCompile(`(?m)^def (create_app|make_app)\((?:\s*\*{0,2}\w+(?::[^=,)]+)?=[^,)]*,?)*\s*\)`)
	pythonServer    = regexp.MustCompile(`serve_forever\(|run_app\(|\.run\(.*port|\.listen\(`)
	nodeProgram     = regexp.MustCompile(`^(node|npm|npx|yarn|pnpm) `)
	pythonReadsPort = regexp.MustCompile(`["']PORT["']`)
	pythonPort      = regexp.MustCompile(`(?i:\bport)\s*=\s*(\d{2,5})\b|["'],\s*(\d{2,5})\)`)
)

const pythonPortDefault = 8000

func pythonRecipe(s source, procs procfile) (*Recipe, string) {
	manifest := s.read("requirements.txt") + "\n" + s.read("pyproject.toml") + "\n" + s.read("Pipfile")
	if s.first("requirements.txt", "pyproject.toml", "Pipfile.lock", "main.py", "app.py", "server.py") == "" {
		return nil, ""
	}
	r := &Recipe{Dockerignore: ignored + "**/.npmrc\n**/__pycache__\n.venv\nvenv\n"}
	version, origin := pythonVersion(s, manifest)
	r.Toolchain = "python:" + version
	r.note("Python %s, %s", version, origin)
	command, port := procs.web, pythonPortDefault
	if command == "" {
		if command, port = r.pythonCommand(s, manifest); command == "" {
			return nil, "no Django, Flask or FastAPI application was found; name the server's command in a Procfile, as `web: COMMAND`"
		}
		r.note("the service starts with `%s`", command)
	} else if s.has("package.json") && nodeProgram.MatchString(command) {
		return nil, ""
	}
	if strings.Contains(command, "$PORT") || procs.web != "" && commandPort(command) == 0 {
		r.note("port %d, which the command receives as PORT", port)
	}

	var d lines
	d.add("FROM %s AS build\nWORKDIR /app\nRUN python -m venv /opt/venv", r.Toolchain)
	r.pythonInstall(&d, s, manifest, command)
	if s.has("manage.py") && requires(s, manifest, "whitenoise") {
		d.add("RUN /opt/venv/bin/python manage.py collectstatic --noinput")
	}
	d.add("\nFROM python:%s-slim", version)
	if libraries := pythonLibraries(s, manifest); libraries != "" {
		d.add("RUN apt-get update && apt-get install -y --no-install-recommends%s && rm -rf /var/lib/apt/lists/*", libraries)
	}
	d.add("COPY --from=build /opt/venv /opt/venv\nCOPY --from=build --chown=%s /app /app\nWORKDIR /app", appUser)
	d.add("ENV PATH=/opt/venv/bin:$PATH HOME=/tmp PYTHONUNBUFFERED=1")
	if s.hasDir("src") {
		d.add("ENV PYTHONPATH=/app/src")
	}
	d.add("ENV PORT=%d\nEXPOSE $PORT\nUSER %s", port, appUser)
	if procs.web == "" {
		command = "exec " + command
	}
	d.add("CMD %s", execForm("sh", "-c", command))
	r.Dockerfile = d.String()
	return r, ""
}

// pythonInstall adds the instructions that copy the source and install its dependencies into /opt/venv.
func (r *Recipe) pythonInstall(d *lines, s source, manifest, command string) {
	var tool, files, install, finish string
	switch pyproject := s.read("pyproject.toml"); {
	case s.has("uv.lock"):
		const sync = "UV_PROJECT_ENVIRONMENT=/opt/venv uv sync --python /opt/venv/bin/python --frozen --inexact --no-dev"
		tool, files, install, finish = "uv", "pyproject.toml uv.lock", sync+" --no-install-project", sync
	case s.has("poetry.lock") || strings.Contains(pyproject, "[tool.poetry") && !s.has("requirements.txt"):
		tool, files = "poetry", s.present("pyproject.toml", "poetry.lock")
		install = "VIRTUAL_ENV=/opt/venv poetry install --only main --no-root"
		if pythonScripts.MatchString(pyproject) {
			finish = "VIRTUAL_ENV=/opt/venv poetry install --only-root"
		}
	case s.has("requirements.txt"):
		files, install = "requirements.txt", "/opt/venv/bin/pip install --no-cache-dir -r requirements.txt"
	case s.has("Pipfile.lock"):
		tool, files = "pipenv", s.present("Pipfile", "Pipfile.lock")
		install = "pipenv requirements > /tmp/requirements.txt && /opt/venv/bin/pip install --no-cache-dir -r /tmp/requirements.txt"
	case s.has("pyproject.toml"): // pip cannot install only the dependencies, and an application is often not a valid package
		tool, files, install = "uv", "pyproject.toml", "uv pip install --python /opt/venv/bin/python -r pyproject.toml"
		if pythonScripts.MatchString(pyproject) {
			finish = "uv pip install --python /opt/venv/bin/python --no-deps ."
		}
	}
	if tool != "" {
		d.add("RUN pip install --no-cache-dir %s", tool)
	}
	for _, server := range []string{"gunicorn", "uvicorn"} {
		if strings.Contains(command, server) && !requires(s, manifest, server) {
			d.add("RUN /opt/venv/bin/pip install --no-cache-dir %s", server)
			r.note("%s is installed, although the project does not list it", server)
		}
	}
	switch {
	case install == "":
		d.add("COPY . .")
		return
	case pythonLocal.MatchString(manifest):
		d.add("COPY . .\nRUN %s", install)
	default:
		d.add("COPY %s ./\nRUN %s\nCOPY . .", files, install)
	}
	if finish != "" {
		d.add("RUN %s", finish)
	}
	r.note("dependencies are installed from %s with %s", strings.ReplaceAll(files, " ", " and "), cmp.Or(tool, "pip"))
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

// pythonCommand returns the shell command that serves the application and its port, or "".
func (r *Recipe) pythonCommand(s source, manifest string) (string, int) {
	const (
		wsgi     = "gunicorn --bind 0.0.0.0:$PORT "
		asgi     = "uvicorn --host 0.0.0.0 --port $PORT "
		maxFiles = 500
	)
	files := s.sources(".py")
	files = files[:min(len(files), maxFiles)]
	for _, name := range files {
		m := djangoSettings.FindStringSubmatch(s.read(name))
		if path.Base(name) != "manage.py" || m == nil {
			continue
		}
		dir, chdir := path.Dir(name), ""
		if dir != "." {
			chdir = "--chdir " + dir + " "
		}
		if s.has(path.Join(dir, m[1], "wsgi.py")) {
			r.note("Django must list the service's host name in ALLOWED_HOSTS; `before` in the service file can run its migrations")
			return wsgi + chdir + m[1] + ".wsgi", pythonPortDefault
		}
	}
	for _, name := range files {
		switch m := pythonApp.FindStringSubmatch(s.read(name)); {
		case m == nil:
		case m[2] == "Flask" || m[2] == "create_app" && !requires(s, manifest, "fastapi"):
			return wsgi + pythonModule(name) + ":" + m[1], pythonPortDefault
		default:
			return asgi + pythonModule(name) + ":" + m[1], pythonPortDefault
		}
	}
	for _, name := range files {
		text := s.read(name)
		switch m := pythonFactory.FindStringSubmatch(text); {
		case m != nil && strings.Contains(text, "FastAPI("):
			return asgi + "--factory " + pythonModule(name) + ":" + m[1], pythonPortDefault
		case m != nil && strings.Contains(text, "Flask("):
			return wsgi + "'" + pythonModule(name) + ":" + m[1] + "()'", pythonPortDefault
		}
	}
	for _, name := range []string{"main.py", "app.py", "server.py"} {
		if text := s.read(name); pythonServer.MatchString(text) {
			return "python " + name, r.sourcePort(text, pythonReadsPort, pythonPort, pythonPortDefault)
		}
	}
	return "", 0
}

// pythonModule returns the name by which a file is imported. The directory src is on PYTHONPATH.
func pythonModule(file string) string {
	file = strings.TrimSuffix(strings.TrimSuffix(strings.TrimPrefix(file, "src/"), ".py"), "/__init__")
	return strings.ReplaceAll(file, "/", ".")
}

func pythonVersion(s source, manifest string) (version, origin string) {
	for _, file := range []string{".python-version", "runtime.txt"} {
		if m := pythonPin.FindStringSubmatch(firstSetting(s.read(file))); m != nil {
			return m[1], "from " + file
		}
	}
	if m := pythonRange.FindStringSubmatch(manifest); m != nil {
		if version = pickVersion(m[1], pythonLines); version != "" {
			return version, "for the requirement " + m[1]
		}
	}
	return pythonLines[0], "because the project names no version"
}
