package project

import (
	"cmp"
	"encoding/json"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// packageJSON holds the keys of package.json that decide how it is built.
type packageJSON struct {
	Main, PackageManager string
	Scripts              map[string]string
	Engines, Volta       struct{ Node string }
	Dependencies         map[string]string
	DevDependencies      map[string]string
	Workspaces           any
}

func readPackage(s source) (pkg packageJSON, err error) {
	err = json.Unmarshal([]byte(s.read("package.json")), &pkg)
	return pkg, err
}

func (p packageJSON) needs(name string) bool {
	return p.Dependencies[name]+p.DevDependencies[name] != ""
}

// nodeLines are the major versions in the order of preference.
var nodeLines = []string{"24", "22", "20", "18", "16", "14"}

var nodeCodenames = map[string]string{"fermium": "14", "gallium": "16", "hydrogen": "18", "iron": "20", "jod": "22", "krypton": "24"}

var (
	nodeServer    = regexp.MustCompile(`\.listen\(|createServer\(|\bserve\(`)
	nodeReadsPort = regexp.MustCompile(`env(\.PORT\b|\[.PORT.\])|\bPORT\b[^;\n]*\}\s*=\s*process\.env`)
	nodePort      = regexp.MustCompile(`\.listen\(\s*(\d{2,5})\b|(?i:\bport)\s*[:=]\s*(\d{2,5})\b`)
	plainNode     = regexp.MustCompile(`^node( [\w./=@-]+)+$`)
	managerPin    = regexp.MustCompile(`^(npm|yarn|pnpm)@(\d+\.\d+\.\d+[\w.-]*)`)
	pnpmLockfile  = regexp.MustCompile(`lockfileVersion: '?(\d+)`)
	localPackage  = regexp.MustCompile(`"(file|link|portal|patch|workspace):`)
)

func nodeRecipe(s source, procs procfile) (*Recipe, string) {
	if !s.has("package.json") {
		return nil, ""
	}
	pkg, err := readPackage(s)
	if err != nil {
		return nil, "package.json is not valid: " + err.Error()
	}
	if s.first("bun.lock", "bun.lockb") != "" && s.first("package-lock.json", "yarn.lock", "pnpm-lock.yaml") == "" {
		return nil, "there is no template for Bun"
	}
	command := nodeCommand(s, pkg)
	if command == nil && procs.web == "" {
		return nil, "package.json has no start script"
	}
	r := &Recipe{Dockerignore: ignored + "**/node_modules\n.next\n.yarn/install-state.gz\n"}
	r.admitEnvFiles(s, pkg)
	version, origin := nodeVersion(s, pkg)
	r.Toolchain = "node:" + version
	r.note("Node %s, %s", version, origin)
	manager := nodeManager(s, pkg)
	r.note("dependencies are installed with `%s`", manager.install)

	var d lines
	d.add("FROM %s AS build\nWORKDIR /app%s", r.Toolchain, manager.setUp)
	if installNeedsSource(s, pkg) {
		d.add("COPY . .\nRUN %s", manager.install)
	} else {
		d.add("COPY %s ./\nRUN %s\nCOPY . .", s.present("package.json", manager.lock, ".npmrc", ".yarnrc", ".yarnrc.yml"), manager.install)
	}
	if pkg.Scripts["build"] != "" {
		d.add("RUN %s run build", manager.name)
	}
	managerStarts := procs.uses(manager.name) || strings.Contains(pkg.Scripts["prestart"]+pkg.Scripts["start"], manager.name)
	d.add("# Registry settings can hold tokens.\nRUN rm -f %s", registryFiles(s, managerStarts && manager.name == "yarn"))
	d.add("\nFROM node:%s-slim", version)
	if managerStarts {
		d.WriteString(strings.TrimPrefix(manager.setUp+"\n", "\n"))
	}
	d.add("COPY --from=build --chown=node:node /app /app\nWORKDIR /app")
	d.add("ENV NODE_ENV=production HOST=0.0.0.0 PATH=/app/node_modules/.bin:$PATH")
	d.add("ENV PORT=%d\nEXPOSE $PORT\nUSER node", r.nodePort(s, pkg, command))
	if procs.web != "" {
		d.add("CMD %s", execForm("sh", "-c", procs.web))
	} else {
		d.add("CMD %s", execForm(command...))
		r.note("the service starts with `%s`", strings.Join(command, " "))
	}
	r.Dockerfile = d.String()
	return r, ""
}

func execForm(args ...string) string {
	quoted := make([]string, len(args))
	for i, arg := range args {
		quoted[i] = strconv.Quote(arg)
	}
	return "[" + strings.Join(quoted, ", ") + "]"
}

// nodeCommand returns the command that starts the service, or nil. It avoids npm where it can, so that node gets the stop signal.
func nodeCommand(s source, pkg packageJSON) []string {
	for _, name := range []string{"start:prod", "start"} {
		switch script := pkg.Scripts[name]; {
		case plainNode.MatchString(script) && pkg.Scripts["pre"+name] == "":
			return strings.Fields(script)
		case script != "":
			return []string{"npm", "run", name}
		}
	}
	if pkg.needs("nuxt") {
		return []string{"node", ".output/server/index.mjs"}
	}
	for _, file := range []string{path.Clean(pkg.Main), "server.js", "index.js", "app.js", "server.mjs", "index.mjs"} {
		if nodeServer.MatchString(s.read(file)) {
			return []string{"node", file}
		}
	}
	return nil
}

func (r *Recipe) nodePort(s source, pkg packageJSON, command []string) int {
	const usual, maxFiles = 3000, 200
	if port := commandPort(pkg.Scripts["start"]); port != 0 {
		r.note("port %d, from the start script", port)
		return port
	}
	if pkg.needs("next") || pkg.needs("nuxt") {
		r.note("port %d, which the framework reads from PORT", usual)
		return usual
	}
	var text strings.Builder
	if len(command) > 0 {
		text.WriteString(s.read(path.Clean(command[len(command)-1])))
	}
	files := s.sources(".js", ".mjs", ".cjs", ".ts")
	for _, name := range files[:min(len(files), maxFiles)] {
		if code := s.read(name); nodeServer.MatchString(code) || nodeReadsPort.MatchString(code) {
			text.WriteString(code)
		}
	}
	return r.sourcePort(text.String(), nodeReadsPort, nodePort, usual)
}

func nodeVersion(s source, pkg packageJSON) (version, origin string) {
	file := s.first(".nvmrc", ".node-version")
	pinned := strings.ToLower(firstSetting(s.read(file)))
	number := versionNumber.FindString(strings.Split(pinned, "/")[0]) // lts/-1 names none
	if version = cmp.Or(nodeCodenames[strings.TrimPrefix(pinned, "lts/")], number); version != "" {
		return version, "from " + file
	}
	if version = pickVersion(cmp.Or(pkg.Volta.Node, pkg.Engines.Node), nodeLines); version != "" {
		return version, "from package.json"
	}
	return nodeLines[0], "because the project names no version"
}

// packageManager says how to install dependencies.
type packageManager struct {
	name, lock, install string
	setUp               string // instructions that provide the program, each after a line break
}

func nodeManager(s source, pkg packageJSON) packageManager {
	var name, version string
	if m := managerPin.FindStringSubmatch(pkg.PackageManager); m != nil {
		name, version = m[1], m[2]
	}
	frozen := func(lock, flag string) string {
		if s.has(lock) {
			return " " + flag
		}
		return ""
	}
	switch {
	case name == "pnpm" || name == "" && s.has("pnpm-lock.yaml"):
		return packageManager{
			name: "pnpm", lock: "pnpm-lock.yaml", install: "pnpm install" + frozen("pnpm-lock.yaml", "--frozen-lockfile"),
			setUp: "\nRUN npm install --global pnpm@" + cmp.Or(version, pnpmVersion(s)),
		}
	case name == "yarn" || name == "" && s.has("yarn.lock"):
		if strings.HasPrefix(version, "1.") || version == "" && !strings.Contains(s.read("yarn.lock"), "\n__metadata:") {
			return packageManager{name: "yarn", lock: "yarn.lock", install: "yarn install" + frozen("yarn.lock", "--frozen-lockfile")}
		}
		// With node_modules instead of Plug'n'Play, the service starts without Yarn.
		return packageManager{
			name: "yarn", lock: "yarn.lock", install: "yarn install" + frozen("yarn.lock", "--immutable"),
			setUp: "\nRUN npm install --global --force @yarnpkg/cli-dist@" + cmp.Or(version, "4") + "\nENV YARN_NODE_LINKER=node-modules",
		}
	}
	if lock := s.first("npm-shrinkwrap.json", "package-lock.json"); lock != "" {
		return packageManager{name: "npm", lock: lock, install: "npm ci"}
	}
	return packageManager{name: "npm", install: "npm install"}
}

// pnpmVersion returns the major version that reads the project's lock file.
func pnpmVersion(s source) string {
	switch m := pnpmLockfile.FindStringSubmatch(s.read("pnpm-lock.yaml")); {
	case m != nil && m[1] == "5":
		return "7"
	case m != nil && m[1] == "6":
		return "8"
	case s.has("pnpm-workspace.yaml"): // version 10 keeps its settings there
		return "10"
	}
	return "9"
}

// installNeedsSource reports whether installing reads more than the manifests.
func installNeedsSource(s source, pkg packageJSON) bool {
	hooks := pkg.Scripts["preinstall"] + pkg.Scripts["install"] + pkg.Scripts["postinstall"] + pkg.Scripts["prepare"]
	return hooks != "" || pkg.Workspaces != nil || localPackage.MatchString(s.read("package.json")) ||
		s.first("pnpm-workspace.yaml", ".pnpmfile.cjs", "binding.gyp") != "" ||
		slices.ContainsFunc([]string{".yarn", "patches", "prisma"}, s.hasDir)
}
