package project

import (
	"cmp"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// packageJSON holds the keys of package.json that decide how it is built.
type packageJSON struct {
	Name, Main, Module, Homepage, PackageManager string
	Scripts                                      map[string]string
	Engines, Volta                               struct{ Node, Pnpm, Bun string }
	Dependencies                                 map[string]string
	DevDependencies                              map[string]string
	Workspaces                                   any
}

func readPackage(s source) (pkg packageJSON, err error) {
	err = s.decode("package.json", &pkg)
	return pkg, err
}

func (p packageJSON) needs(name string) bool {
	return p.Dependencies[name]+p.DevDependencies[name] != ""
}

// nodeLines are the major versions in the order of preference.
var nodeLines = []string{"24", "26", "22", "20", "18", "16", "14"}

// newestLTS is what lts/* selects.
const newestLTS = "26"

var nodeCodenames = map[string]string{"fermium": "14", "gallium": "16", "hydrogen": "18", "iron": "20", "jod": "22", "krypton": "24", "*": newestLTS}

var (
	nodeServer  = regexp.MustCompile(`\.listen\(|createServer\(|\bserve\(|new Hono\b`)
	nodeWatcher = regexp.MustCompile(`^(?:nodemon|(node|bun|tsx)(?: run)? (?:--watch|--hot|watch)) ([\w./-]+)$`)
	// frameworkStart matches the start scripts of project templates, which fail after a static build.
	frameworkStart = regexp.MustCompile(`^(next start|react-router-serve|remix-serve|gatsby serve|(npx )?serve )`)
	nodeReadsPort  = regexp.MustCompile(`env(\.PORT\b|\[.PORT.\])|\bPORT\b[^;\n]*\}\s*=\s*process\.env`)
	nodePort       = regexp.MustCompile(`\.listen\(\s*(\d{2,5})\b|(?i:\bport)\s*[:=]\s*(\d{2,5})\b`)
	plainNode      = regexp.MustCompile(`^(node|bun)( [\w./=@-]+)+$`)
	managerPin     = regexp.MustCompile(`^(npm|yarn|pnpm|bun)@(\d+\.\d+\.\d+[\w.-]*)`)
	pnpmLockfile   = regexp.MustCompile(`lockfileVersion: '?(\d+)`)
	localPackage   = regexp.MustCompile(`"(file|link|portal|patch|workspace):`)
)

var nodeLanguage = language{name: "Node", manifests: "package.json", programs: "node npm npx yarn pnpm bun bunx next tsx", detect: nodeRecipe}

const nodeBuildTemplate = `
FROM {{.Node}} AS build
WORKDIR /app
{{.SetUp}}
{{args}}
{{range .Placeholders}}
ARG {{.}}=postgresql://localhost/only-for-the-build
{{end}}
{{install .Files .Install}}
{{range .Builds}}
{{run .}}
{{end}}
`

const nodeServerTemplate = `
{{with .Prune}}{{run .}}{{end}}
RUN mkdir -p node_modules && rm -rf node_modules/.cache node_modules/.tmp
FROM build AS app
# The dependencies get their own layer, and registry settings can hold tokens.
{{clean "node_modules .next/cache"}}
FROM {{.Node}}-slim
{{apt .Packages}}
{{.RunSetUp}}
{{home "node:node"}}
COPY --from=build --chown=node:node /app/node_modules node_modules
COPY --from=app --chown=node:node /app /app
{{with .Workdir}}WORKDIR /app/{{.}}{{end}}
ENV NODE_ENV=production HOST=0.0.0.0 PATH={{with .Member}}/app/{{.}}/node_modules/.bin:{{end}}/app/node_modules/.bin:$PATH
{{with .Env}}ENV {{.}}{{end}}
{{start "node"}}
`

// buildScript returns the name of the script that builds the package, or "".
func (p packageJSON) buildScript() string {
	switch {
	case p.Scripts["heroku-postbuild"] != "":
		return "heroku-postbuild"
	case p.Scripts["build"] != "":
		return "build"
	case p.needs("laravel-mix") && p.Scripts["production"] != "":
		return "production"
	}
	return ""
}

func (p packageJSON) hasWorkspaces(s source) bool {
	return p.Workspaces != nil || strings.Contains(s.read("pnpm-workspace.yaml"), "packages:")
}

func nodeRecipe(s source) (*Recipe, error) {
	pkg, err := readPackage(s)
	if err != nil {
		return nil, err
	}
	needsSibling := strings.Contains(s.read("package.json"), `"workspace:`) || slices.ContainsFunc(s.siblings, pkg.needs)
	if !pkg.hasWorkspaces(s) && needsSibling {
		return nil, noService("the package needs others of its workspace; " +
			"name the workspace's root in its service file, as in `build: { context: ../.. }`")
	}
	app, err := chooseNodeApp(s, pkg)
	if err != nil {
		return nil, err
	}
	r := newRecipe(s, nodeBuildTemplate, ".next", ".yarn/install-state.gz")
	r.inHome = app.dir != ""
	r.admitEnvFiles(s, pkg)
	version, origin := nodeVersion(s, pkg)
	r.Toolchain = "node:" + version
	r.values["Node"] = r.Toolchain
	r.note("Node %s, %s", version, origin)
	if app.framework != "" || app.dir != "" {
		r.note("%s, from %s", cmp.Or(app.framework, "the application"), path.Join(app.dir, "package.json"))
	}
	manager := nodeManager(s, pkg)
	r.note("dependencies are installed with `%s`", manager.install)
	if locks := s.present("package-lock.json", "yarn.lock", "pnpm-lock.yaml", "bun.lock"); strings.Contains(locks, " ") && pkg.PackageManager == "" {
		r.warn("there are several lock files (%s), and the build uses %s; packageManager in package.json selects another", locks, manager.lock)
	}
	if len(s.siblings) > 0 && !s.has(manager.lock) {
		r.warn("the workspace's lock file is not used; name the workspace's root in the service file, as in `build: { context: ../.. }`")
	}
	r.values["SetUp"] = manager.setUp
	if manager.name == "bun" {
		r.Toolchain = bunImage(s, pkg)
	} else if mentions(s.expand("npm run "+pkg.buildScript()), "bun", "bunx") {
		r.values["SetUp"] = manager.setUp + bunSetUp(s, pkg)
	}
	r.values["Placeholders"] = prismaPlaceholders(s)
	r.values["Install"] = manager.install
	if s.build.Args["NODE_ENV"] != "" { // the build needs the development dependencies
		r.values["Install"] = "NODE_ENV=development " + manager.install
	}
	r.values["Files"] = ""
	if !installNeedsSource(s, pkg) {
		r.values["Files"] = s.present("package.json", manager.lock, ".npmrc", ".yarnrc", ".yarnrc.yml", "bunfig.toml")
	}
	r.values["Builds"] = r.nodeBuilds(s, pkg, app, manager)
	if app.site != nil {
		r.template += siteTemplate
		return r, r.serve(s, *app.site)
	}
	r.template += nodeServerTemplate
	r.nodeServer(s, pkg, app, manager)
	return r, nil
}

// buildCommand returns what builds a package or all those of a workspace, or "".
func buildCommand(s source, pkg packageJSON, manager packageManager) string {
	switch {
	case pkg.buildScript() != "":
		return manager.name + " run " + pkg.buildScript()
	case pkg.hasWorkspaces(s) && manager.name == "pnpm":
		return "pnpm --recursive --if-present run build"
	case pkg.hasWorkspaces(s):
		return "npm run build --workspaces --if-present"
	}
	return ""
}

var envCall = regexp.MustCompile(`\benv(?:<\w+>)?\(\s*["'](\w+)["']`)

// envCalls returns the variables that Prisma's files pass to env().
func envCalls(text string) (variables []string) {
	for _, m := range envCall.FindAllStringSubmatch(text, -1) {
		variables = append(variables, m[1])
	}
	slices.Sort(variables)
	return slices.Compact(variables)
}

// prismaPlaceholders returns the variables without which Prisma 7 cannot load its configuration, also in a workspace's package.
func prismaPlaceholders(s source) []string {
	config := s.config("prisma")
	for _, dir := range s.dirsWith("prisma.config.ts", "prisma.config.js", "prisma.config.mjs") {
		config += s.sub(dir).config("prisma")
	}
	return slices.DeleteFunc(envCalls(config), func(variable string) bool { return s.build.Args[variable] != "" })
}

func (r *Recipe) nodeBuilds(s source, pkg packageJSON, app nodeApp, manager packageManager) (builds []string) {
	if pkg.needs("prisma") && s.hasDir("prisma") {
		builds = append(builds, "npx prisma generate")
	}
	member, _ := readPackage(s.sub(app.dir))
	build := buildCommand(s, pkg, manager)
	if build != "" {
		builds = append(builds, build)
	} else {
		r.warnOfUnbuiltPackages(s)
	}
	if pkg.buildScript() == "" && member.buildScript() == "" && app.build != "" {
		builds = append(builds, strings.TrimPrefix("cd "+app.dir+" && ", "cd  && ")+app.build)
	}
	for i, command := range builds {
		r.note("the build runs `%s`", command)
		if app.buildEnv != "" {
			builds[i] = "export " + app.buildEnv + " && " + command
		}
	}
	return builds
}

func (r *Recipe) nodeServer(s source, pkg packageJSON, app nodeApp, manager packageManager) {
	r.auxiliary = app.command == ""
	r.command = cmp.Or(s.web, app.command)
	r.values["Member"] = app.dir
	workdir := s
	if s.web == "" {
		r.values["Workdir"] = app.dir
		workdir = s.sub(app.dir)
	}
	start := workdir.expand(r.command)
	commands := start + "\n" + workdir.expand(s.commands)
	code := nodeServerCode(workdir, start)
	var setUp string
	if mentions(commands, manager.name, "turbo", "nx") && manager.name != "bun" {
		setUp = manager.setUp
		r.values["KeepYarn"] = manager.name == "yarn"
	}
	if mentions(commands, "bun", "bunx") {
		setUp += bunSetUp(s, pkg)
	}
	if app.tool != "" {
		setUp += "\nRUN npm install --global " + app.tool
	}
	r.values["RunSetUp"] = setUp
	r.values["Packages"] = ""
	if pkg.needs("prisma") || pkg.needs("@prisma/client") || len(s.sources(".prisma")) > 0 {
		r.values["Packages"] = "openssl"
	}
	if app.framework == "SvelteKit" { // it otherwise assumes HTTPS, and rejects forms over HTTP
		r.values["Env"] = "PROTOCOL_HEADER=x-forwarded-proto"
	}
	if app.framework == "Angular" {
		r.angularHosts(s)
	}
	if pkg.Dependencies["puppeteer"]+pkg.Dependencies["playwright"] != "" {
		r.warn("the image has no browser for Puppeteer or Playwright; install one in the Dockerfile that `slipway init` writes")
	}
	imports := code
	if app.framework == "" { // a framework bundles what its pages import
		imports += unbundledCode(s, pkg)
	}
	if reason := keepsDevDependencies(s, pkg, commands, imports); reason != "" {
		r.note("the image keeps the development dependencies, because %s", reason)
	} else if len(pkg.DevDependencies) > 0 {
		r.values["Prune"] = manager.prune
	}
	const usual = 3000
	r.port = cmp.Or(commandPort(start), usual)
	switch {
	case commandPort(start) != 0:
		r.note("port %d, from the start script", r.port)
	case app.framework != "" && code == "", mentions(start, "next"):
		r.note("port %d, which the framework reads from PORT", usual)
	default:
		r.port = r.sourcePort(code, nodeReadsPort, nodePort, usual)
	}
}

// angularHosts lets Angular's server answer for the service's URL. It refuses any other host name with 400.
func (r *Recipe) angularHosts(s source) {
	r.healthy = "200-399"
	r.note("Angular serves only the host names in NG_ALLOWED_HOSTS; if the service has several, or its own command, list them in deploy.env")
	if s.web == "" {
		r.command = "host=${SLIPWAY_SERVICE_URL#*//}; export NG_ALLOWED_HOSTS=${NG_ALLOWED_HOSTS:-${host%%[:/]*},localhost}; exec " + r.command
	}
}

// nodeServerCode returns the files that a command names, and those that listen or read PORT.
func nodeServerCode(s source, command string) string {
	const maxFiles = 150
	var text strings.Builder
	if mentions(command, "next") {
		return ""
	}
	for _, word := range words(command) {
		text.WriteString(s.read(path.Clean(word)))
	}
	files := s.sources(".js", ".mjs", ".cjs", ".ts")
	for _, name := range files[:min(len(files), maxFiles)] {
		code := s.read(name)
		if nodeServer.MatchString(code) || nodeReadsPort.MatchString(code) {
			text.WriteString(code)
		}
	}
	return text.String()
}

// chooseNodeApp applies the user's choices to what the packages offer. A site's root then starts at the top of the project.
func chooseNodeApp(s source, pkg packageJSON) (nodeApp, error) {
	app, err := packageApp(s, pkg)
	ownStart := err == nil && (pkg.Scripts["start"] != "" || pkg.buildScript() != "")
	if pkg.hasWorkspaces(s) && (!ownStart || s.home != "") {
		app, err = workspaceApp(s)
	}
	switch {
	case s.web != "":
		app.site = nil
		return app, nil
	case app.site != nil:
		app.site.root = path.Join(app.dir, app.site.root)
	case s.has("Staticfile"):
		app.site = &site{root: "dist"}
	default:
		return app, err
	}
	return app, app.site.readStaticfile(s)
}

func workspaceApp(s source) (nodeApp, error) {
	var chosen nodeApp
	var candidates []candidate
	for _, dir := range s.dirsWith("package.json") {
		pkg, err := readPackage(s.sub(dir))
		if err != nil || !s.inHome(dir) {
			continue
		}
		app, err := packageApp(s.sub(dir), pkg)
		if err != nil {
			continue
		}
		app.dir = dir
		if slices.Contains(words(s.web), dir) || strings.Contains(s.read("Staticfile"), dir+"/") {
			return app, nil
		}
		chosen = app
		candidates = append(candidates, candidate{dir, app.selector()})
	}
	switch len(candidates) {
	case 0:
		return nodeApp{}, noService("the workspace has no start script for production")
	case 1:
		return chosen, nil
	}
	return nodeApp{}, ambiguous("the workspace's application", candidates)
}

// packageApp returns how one package runs in production.
func packageApp(s source, pkg packageJSON) (nodeApp, error) {
	app, err := frameworkApp(s, pkg)
	if pkg.buildScript() == "" && app.build == "" {
		app = nodeApp{}
	}
	runner := "npm"
	runtime := "node"
	if s.first("bun.lock", "bun.lockb") != "" || pkg.needs("@types/bun") {
		runtime = "bun"
		runner = "bun"
	}
	command := startScript(s, pkg, runner)
	staticBuild := app.site != nil && frameworkStart.MatchString(pkg.Scripts["start"])
	if command != "" && !staticBuild {
		app.command = command
		app.site = nil
		app.tool = ""
		return app, nil
	}
	if err != nil || app.command != "" {
		return app, err
	}
	var candidates []candidate
	if app.site != nil {
		candidates = append(candidates, candidate{app.framework, app.selector()})
	}
	for _, file := range serverFiles(s, pkg) {
		app = nodeApp{command: runtime + " " + file}
		if runtime == "node" && path.Ext(file) == ".ts" && needsCompiler(s, pkg, file) {
			return nodeApp{}, noService("Node cannot start " + file + " as it is, and no script starts the build's output; " +
				procfileLine("node COMPILED_FILE"))
		}
		candidates = append(candidates, candidate{file, app.selector()})
	}
	switch {
	case len(candidates) > 1:
		return nodeApp{}, ambiguous("the entry point", candidates)
	case len(candidates) == 1:
		return app, nil
	case pkg.Scripts["start"] != "":
		return app, noService(fmt.Sprintf("the start script runs a development server (`%s`); add a start:prod script, or %s",
			s.development("npm start"), staticfileLine("DIRECTORY")))
	}
	return app, noService("package.json has no start script")
}

var relativeImport = regexp.MustCompile(`\b(?:from|import) +["']((?:\.|[@~]/)[^"']*)["']`)

// needsCompiler reports whether a TypeScript file needs more than the removal of its types, which is all that Node does.
func needsCompiler(s source, pkg packageJSON, file string) bool {
	const firstWithTypes = 22
	version, _ := nodeVersion(s, pkg)
	major, _ := strconv.Atoi(strings.Split(version, ".")[0]) // digits
	return major < firstWithTypes || slices.ContainsFunc(relativeImport.FindAllStringSubmatch(s.read(file), -1), func(m []string) bool {
		return !s.has(path.Join(path.Dir(file), m[1]))
	})
}

// startScript returns the command of the package's production script, or "".
func startScript(s source, pkg packageJSON, runner string) string {
	for _, name := range []string{"start:prod", "start:production", "start"} {
		script := pkg.Scripts[name]
		watched := nodeWatcher.FindStringSubmatch(script)
		switch {
		case watched != nil && (watched[1] != "" || path.Ext(script) != ".ts"):
			return cmp.Or(watched[1], "node") + " " + watched[2]
		case script == "" || s.development(script) != "":
		case plainNode.MatchString(script) && pkg.Scripts["pre"+name] == "": // the program then gets the stop signal
			return script
		default:
			return runner + " run " + name
		}
	}
	return ""
}

var (
	serverFile = regexp.MustCompile(`^(src/|server/|backend/|api/)?(server|index|app|main)\.([cm]?js|ts)$`)
	toolScript = regexp.MustCompile(`build|test|mock|lint|e2e|preview|prerender`)
)

func serverFiles(s source, pkg packageJSON) []string {
	main := path.Clean(cmp.Or(pkg.Main, pkg.Module))
	if nodeServer.MatchString(s.read(main)) {
		return []string{main}
	}
	var scripted []string
	for name, script := range pkg.Scripts {
		if !toolScript.MatchString(name) {
			scripted = append(scripted, words(strings.ReplaceAll(script, " ./", " "))...)
		}
	}
	return slices.DeleteFunc(slices.Clone(s.files), func(name string) bool {
		likely := serverFile.MatchString(name) || slices.Contains(scripted, name)
		return !likely || !nodeServer.MatchString(s.read(name))
	})
}
