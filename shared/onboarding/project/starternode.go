package project

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/shellword"
)

var (
	nodeTestFile = regexp.MustCompile(`([._-](test|spec|cy)|(^|/)test|(^|/)(tests?|__tests__|specs?)/.*)\.[cm]?[jt]sx?$`)
	// noOperation matches a script that only prints and exits.
	noOperation = regexp.MustCompile(`^(?:[\s;&]*(?:echo\b(?:"[^"]*"|[^;&|"])*|exit \d|true|:))*\s*$`)
	watchFlag   = regexp.MustCompile(`--watch(All)?(\s|$)`)
)

// scaffoldedRunners come with a project's template, also if it never gets a test.
var scaffoldedRunners = map[string]string{"jest": "jest", "vitest": "vitest", "mocha": "mocha", "react-scripts": "react-scripts", "ng": "@angular/cli"}

func isWorkspace(s source) bool {
	pkg, _ := readPackage(s) // an invalid file has no workspaces
	return pkg.hasWorkspaces(s)
}

// testScript returns the name of a package's script that has tests to run, or "".
func testScript(s source, pkg packageJSON) string {
	for _, name := range []string{"test:ci", "test", "test:unit", "tests"} {
		if noOperation.MatchString(pkg.Scripts[name]) {
			continue
		}
		for program, dependency := range scaffoldedRunners {
			if mentions(s.expand("npm run "+name), program) && pkg.needs(dependency) && len(s.testFiles(nodeTestFile, nil)) == 0 {
				return ""
			}
		}
		return name
	}
	return ""
}

func nodeStarter(s source) *Starter {
	pkg, _ := readPackage(s) // an invalid file has no scripts
	version, _ := nodeVersion(s, pkg)
	manager := nodeManager(s, pkg)
	t := &Starter{Manifest: s.first(manager.lock), Image: "node:" + version, Env: manager.env, output: "node_modules"}
	t.run(manager.provide)
	t.installPackages(manager)
	for _, tool := range []string{"nx", "turbo"} {
		if s.first(tool+".json", tool+".jsonc") != "" {
			t.ToolCache = append(t.ToolCache, tool)
		}
	}
	if pkg.needs("prisma") && s.hasDir("prisma") {
		t.prisma(s)
	}
	script := testScript(s, pkg)
	commands := s.expand("npm run " + script)
	t.Test = manager.name + " run " + script
	if script == "" || (script == "test" && manager.name != "bun") { // `bun test` is Bun's own runner
		t.Test = manager.name + " test"
	}
	t.HasTests = script != ""
	switch {
	case t.HasTests:
		t.runOnce(manager, pkg, pkg.Scripts[script])
	case pkg.hasWorkspaces(s):
		t.testMembers(s, manager)
	case manager.name == "bun":
		t.HasTests = len(s.testFiles(nodeTestFile, nil)) > 0
	}
	// The packages of a workspace import each other's output.
	needsOutput := pkg.hasWorkspaces(s) || strings.Contains(commands, "dist/")
	if needsOutput {
		build := buildCommand(s, pkg, manager)
		t.run(build)
		t.note("`%s` runs first", build)
	}
	if mentions(commands, "playwright") {
		t.run("npx playwright install --with-deps")
	}
	t.noteServers(strings.Join(slices.Sorted(maps.Keys(pkg.Dependencies)), " "))
	if pkg.hasWorkspaces(s) {
		t.noteWorkspace(s, "package.json", "Prisma, Playwright and database clients")
	}
	return t
}

func (t *Starter) installPackages(manager packageManager) {
	cache := StarterCache{Name: manager.name}
	install := manager.install
	switch {
	case manager.name == "pnpm":
		t.Caches = append(t.Caches, cache)
		install += " --store-dir /cache/pnpm"
	case manager.name == "bun":
		t.cache("BUN_INSTALL_CACHE_DIR", cache)
	case manager.name == "npm":
		t.cache("npm_config_cache", cache)
		t.Env = append(t.Env, "npm_config_logs_dir: /tmp/npm-logs") // a new log would have the cache uploaded again
	case manager.prune == "": // Yarn 2 or later
		t.cache("YARN_GLOBAL_FOLDER", cache)
	default:
		cache.Snapshot = true // Yarn 1 does not lock its cache
		t.cache("YARN_CACHE_FOLDER", cache)
	}
	t.run(install)
}

func (t *Starter) prisma(s source) {
	t.run("npx prisma generate")
	schema := s.read("prisma/schema.prisma")
	hasDatabase := strings.Contains(schema, `"postgresql"`) && strings.Contains(schema+s.config("prisma"), "DATABASE_URL")
	if hasDatabase {
		t.postgres()
	}
	if hasDatabase && s.hasDir("prisma/migrations") {
		t.run("npx prisma migrate deploy")
	}
	for _, variable := range envCalls(schema + s.config("prisma")) {
		switch {
		case !hasDatabase:
			t.Env = append(t.Env, variable+": file:./test.db")
		case variable != "DATABASE_URL" && !strings.Contains(variable, "SHADOW"):
			t.Env = append(t.Env, variable+": "+testDatabaseURL)
		case variable != "DATABASE_URL":
			t.Env = append(t.Env, variable+": "+testDatabaseURL+"_shadow")
		}
	}
}

// runOnce keeps a test runner from waiting for changes or for a display. Most others see the variable CI.
func (t *Starter) runOnce(manager packageManager, pkg packageJSON, script string) {
	var flags string
	switch {
	case strings.Contains(script, "ng test") && pkg.needs("karma"):
		flags = " --watch=false --browsers=ChromeHeadless"
		t.apt("chromium")
		t.run(`echo 'CHROMIUM_FLAGS="$CHROMIUM_FLAGS --no-sandbox"' >/etc/chromium.d/as-root`)
		t.Env = append(t.Env, "CHROME_BIN: /usr/bin/chromium")
	case strings.Contains(script, "ng test"):
		flags = " --watch=false"
	case watchFlag.MatchString(script):
		t.Test = "npx -c " + shellword.Quote(strings.TrimSpace(watchFlag.ReplaceAllString(script, "")))
	}
	if flags != "" && manager.name == "npm" {
		t.Test += " --"
	}
	t.Test += flags
}

// testMembers runs the test script of each package of a workspace that has tests.
func (t *Starter) testMembers(s source, manager packageManager) {
	var commands []string
	for _, dir := range s.dirsWith("package.json") {
		member, _ := readPackage(s.sub(dir))
		script := testScript(s.sub(dir), member)
		if script != "" && !notOwnCode.MatchString(dir) {
			commands = append(commands, "(cd "+dir+" && "+manager.name+" run "+script+")")
		}
	}
	t.HasTests = len(commands) > 0
	if t.HasTests {
		t.Test = strings.Join(commands, "\n")
	}
}
