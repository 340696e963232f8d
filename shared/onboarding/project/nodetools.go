package project

import (
	"cmp"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
)

func nodeVersion(s source, pkg packageJSON) (version, origin string) {
	file := s.first(".nvmrc", ".node-version")
	pinned := strings.ToLower(firstSetting(s.read(file)))
	number := versionNumber.FindString(strings.Split(pinned, "/")[0]) // lts/-1 names none
	if version = cmp.Or(nodeCodenames[strings.TrimPrefix(pinned, "lts/")], number); version != "" {
		return version, "from " + file
	}
	if pinned := s.toolVersion("node|nodejs"); pinned != "" {
		return pinned, "from the version manager's file"
	}
	if version = pickVersion(cmp.Or(pkg.Volta.Node, pkg.Engines.Node), nodeLines); version != "" {
		return version, "from package.json"
	}
	return nodeLines[0], "because the project names no version"
}

// packageManager says how to install dependencies.
type packageManager struct {
	name, lock, install string
	prune               string // removes the development dependencies, if the program can
	setUp               string // instructions that provide the program, each after a line break
	// provide is the same as a command, with the variables of env.
	provide string
	env     []string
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
	case name == "bun", name == "" && usesBun(s, pkg):
		lock := s.first("bun.lock", "bun.lockb")
		m := packageManager{name: "bun", lock: lock, install: "bun install" + frozen(lock, "--frozen-lockfile"), setUp: bunSetUp(s, pkg)}
		m.provide = "command -v bun || npm install --global bun@" + strings.TrimPrefix(bunImage(s, pkg), "oven/bun:")
		if !installNeedsSource(s, pkg) { // an install hook may need a development dependency
			m.prune = "rm -rf node_modules && bun install --production"
		}
		return m
	case name == "pnpm" || name == "" && s.has("pnpm-lock.yaml"):
		usual := pnpmVersion(s)
		provide := "npm install --global pnpm@" + cmp.Or(version, pickVersion(pkg.Engines.Pnpm, []string{usual, "10", "11"}), usual)
		return packageManager{
			name: "pnpm", lock: "pnpm-lock.yaml", install: "pnpm install" + frozen("pnpm-lock.yaml", "--frozen-lockfile"),
			setUp: "\nRUN " + provide, provide: provide,
			prune: "CI=true pnpm prune --prod --config.ignore-scripts=true && " +
				"rm -f node_modules/.modules.yaml node_modules/.pnpm-workspace-state*", // they hold the time
		}
	case name == "yarn" || name == "" && s.has("yarn.lock"):
		if strings.HasPrefix(version, "1.") || version == "" && !strings.Contains(s.read("yarn.lock"), "\n__metadata:") {
			const provide = "command -v yarn || npm install --global yarn@1" // the images have it only up to Node 25
			return packageManager{
				setUp: "\nRUN " + provide, provide: provide,
				name: "yarn", lock: "yarn.lock", install: "yarn install" + frozen("yarn.lock", "--frozen-lockfile"),
				prune: "yarn install --production --ignore-scripts --prefer-offline",
			}
		}
		provide := "npm install --global --force @yarnpkg/cli-dist@" + cmp.Or(version, "4")
		// With node_modules instead of Plug'n'Play, the service starts without Yarn.
		return packageManager{
			name: "yarn", lock: "yarn.lock", install: "yarn install" + frozen("yarn.lock", "--immutable"),
			setUp:   "\nRUN " + provide + "\nENV YARN_NODE_LINKER=node-modules",
			provide: provide, env: []string{"YARN_NODE_LINKER: node-modules"},
		}
	}
	const prune = "npm prune --omit=dev --ignore-scripts --no-audit"
	if lock := s.first("npm-shrinkwrap.json", "package-lock.json"); lock != "" {
		return packageManager{name: "npm", lock: lock, install: "npm ci", prune: prune}
	}
	return packageManager{name: "npm", install: "npm install", prune: prune}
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

func usesBun(s source, pkg packageJSON) bool {
	if s.first("package-lock.json", "yarn.lock", "pnpm-lock.yaml") != "" {
		return false
	}
	return s.first("bun.lock", "bun.lockb", "bunfig.toml") != "" || mentions(pkg.Scripts["start"], "bun")
}

func bunImage(s source, pkg packageJSON) string {
	version := cmp.Or(versionNumber.FindString(s.read(".bun-version")), s.toolVersion("bun"), pickVersion(pkg.Engines.Bun, []string{"1"}), "1")
	if m := managerPin.FindStringSubmatch(pkg.PackageManager); m != nil && m[1] == "bun" {
		version = m[2]
	}
	return "oven/bun:" + version
}

// bunSetUp adds Bun to a Node image, because the tools of a Bun project often run on Node.
func bunSetUp(s source, pkg packageJSON) string {
	return "\nCOPY --from=" + bunImage(s, pkg) + " /usr/local/bin/bun /usr/local/bin/\nRUN ln -sf bun /usr/local/bin/bunx"
}

// keepsDevDependencies returns why the service may need its development dependencies, or "".
func keepsDevDependencies(s source, pkg packageJSON, commands, code string) string {
	switch {
	case len(pkg.DevDependencies) == 0:
		return ""
	case pkg.hasWorkspaces(s):
		return "the packages of a workspace share them"
	case s.has("next.config.ts"):
		return "Next.js compiles next.config.ts when it starts"
	case mentions(commands, "pnpm", "npx", "tsc", "nest", "babel-node", "run-s", "run-p", "remix-serve", "react-router-serve"):
		return "a command may run one"
	}
	modules := importedModule.FindAllStringSubmatch(code+s.config("next"), -1)
	for _, name := range slices.Sorted(maps.Keys(pkg.DevDependencies)) {
		runs := !strings.HasPrefix(name, "@types/") && mentions(strings.ReplaceAll(commands, "/", " "), strings.TrimSuffix(path.Base(name), "-cli"))
		imported := slices.ContainsFunc(modules, func(m []string) bool { return strings.HasPrefix(m[1]+"/", name+"/") })
		if runs || imported || mentions(name, "prisma", "astro") || (name == "typescript" && mentions(commands, "ts-node")) {
			return "the service uses " + name
		}
	}
	return ""
}

var (
	importedModule = regexp.MustCompile(`\b(?:from|import|require|target:)[ (]*["']([^"']+)`)
	nodeTooling    = regexp.MustCompile(`\.(config|test|spec|stories)\.|(^|/)\.`)
)

// unbundledCode returns the source that a server can load: all but tests, the tools' settings and the build's scripts.
func unbundledCode(s source, pkg packageJSON) string {
	build := words(pkg.Scripts[pkg.buildScript()])
	s.files = slices.DeleteFunc(s.sources(".js", ".mjs", ".cjs", ".ts"), func(name string) bool {
		return nodeTooling.MatchString(name) || slices.Contains(build, name)
	})
	const maxFiles = 100
	s.files = slices.Sorted(slices.Values(s.files[:min(len(s.files), maxFiles)]))
	return s.text(".js", ".mjs", ".cjs", ".ts")
}

// Siblings returns the names of the packages of a Node workspace above a directory, for Options. Paths start at the tree's root.
func Siblings(tree fs.FS, files []string, dir string) (names []string) {
	s := source{fsys: tree, files: slices.Sorted(slices.Values(files))}
	if !s.has(path.Join(dir, "package.json")) || s.sub(dir).first(DockerfileNames...) != "" {
		return nil
	}
	for path.Clean(dir) != "." {
		dir = path.Dir(dir)
		root := s.sub(dir)
		if pkg, _ := readPackage(root); !pkg.hasWorkspaces(root) {
			continue
		}
		for _, member := range root.dirsWith("package.json") {
			pkg, _ := readPackage(root.sub(member))
			names = append(names, pkg.Name)
		}
	}
	return names
}
