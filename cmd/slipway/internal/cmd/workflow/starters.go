package workflow

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// starter is a first workflow for one kind of project.
type starter struct {
	files  []string // all must exist; the last one names the kind and keys the caches
	image  string
	env    []string // NAME: value
	run    []string
	caches []starterCache
}

type starterCache struct {
	name      string // of the directory in /cache, and the prefix of the key
	exclusive bool   // the tool does not share the directory safely
}

const (
	goImage     = "golang:1.26-bookworm"
	nodeImage   = "node:24-bookworm"
	pythonImage = "python:3.14-bookworm"
	rustImage   = "rust:1-bookworm"
)

const djangoTest = "python manage.py test"

// The starters point each tool at /cache, so that they keep working in an image with
// another user or home directory.
func goStarter(files ...string) starter {
	return starter{
		files: files, image: goImage, env: []string{"GOMODCACHE: /cache/go-mod", "GOCACHE: /cache/go-build"},
		run:    []string{"go vet ./...", "go test ./..."},
		caches: []starterCache{{name: "go-mod"}, {name: "go-build"}},
	}
}

func rustStarter(test string, files ...string) starter {
	return starter{
		files: files, image: rustImage, env: []string{"CARGO_HOME: /cache/cargo", "CARGO_TARGET_DIR: /cache/cargo-target"},
		run: []string{test}, caches: []starterCache{{name: "cargo"}, {name: "cargo-target", exclusive: true}},
	}
}

func gradleStarter(image, command, file string) starter {
	return starter{
		files: []string{file}, image: image, env: []string{"GRADLE_USER_HOME: /cache/gradle"},
		run: []string{command + " --no-daemon --build-cache check"}, caches: []starterCache{{name: "gradle", exclusive: true}},
	}
}

// simple is a starter with one cache, which a variable locates.
func simple(image, cache, variable, files string, run ...string) starter {
	return starter{
		files: strings.Fields(files), image: image, env: []string{variable + ": /cache/" + cache},
		run: run, caches: []starterCache{{name: cache}},
	}
}

// starters are tried in order.
var starters = []starter{
	goStarter("go.mod", "go.sum"),
	goStarter("go.mod"),
	{
		files: []string{"package.json", "pnpm-lock.yaml"}, image: nodeImage, caches: []starterCache{{name: "pnpm"}},
		run: []string{"corepack enable", "pnpm install --frozen-lockfile --store-dir /cache/pnpm", "pnpm test"},
	},
	simple(nodeImage, "yarn", "YARN_GLOBAL_FOLDER", "package.json .yarnrc.yml yarn.lock", "corepack enable", "yarn install --immutable", "yarn test"),
	simple(nodeImage, "yarn", "YARN_CACHE_FOLDER", "package.json yarn.lock", "yarn install --frozen-lockfile --mutex file:/cache/yarn/.mutex", "yarn test"),
	simple("oven/bun:1", "bun", "BUN_INSTALL_CACHE_DIR", "package.json bun.lock", "bun install --frozen-lockfile", "bun run test"),
	simple(nodeImage, "npm", "npm_config_cache", "package.json package-lock.json", "npm ci", "npm test"),
	simple(nodeImage, "npm", "npm_config_cache", "package.json", "npm install", "npm test"),
	rustStarter("cargo test --locked", "Cargo.toml", "Cargo.lock"),
	rustStarter("cargo test", "Cargo.toml"),
	simple(pythonImage, "python", "XDG_CACHE_HOME", "uv.lock", "pip install uv", "uv run --locked --with pytest pytest"),
	simple(pythonImage, "python", "XDG_CACHE_HOME", "poetry.lock", "pip install poetry", "poetry install", "poetry run pytest"),
	simple(pythonImage, "python", "XDG_CACHE_HOME", "pyproject.toml", "pip install -e . pytest", "python -m pytest"),
	simple(pythonImage, "python", "XDG_CACHE_HOME", "requirements.txt", "pip install -r requirements.txt pytest", "python -m pytest"),
	simple(pythonImage, "python", "XDG_CACHE_HOME", "setup.py", "pip install -e . pytest", "python -m pytest"),
	{
		files: []string{"pom.xml"}, image: "maven:3-eclipse-temurin-21", caches: []starterCache{{name: "maven", exclusive: true}},
		run: []string{"mvn -B -Dmaven.repo.local=/cache/maven verify"},
	},
	gradleStarter("eclipse-temurin:21-jdk", "./gradlew", "gradlew"),
	gradleStarter("gradle:8-jdk21", "gradle", "build.gradle.kts"),
	gradleStarter("gradle:8-jdk21", "gradle", "build.gradle"),
	{files: []string{"Makefile"}, image: "buildpack-deps:bookworm", run: []string{"make test"}},
}

func detect(dir string) starter { return firstMatch(dir, starters) }

// detectFor returns the starter that tests a service in the image that builds it.
func detectFor(dir, toolchain string) starter {
	language, _, _ := strings.Cut(toolchain, ":")
	django := simple(pythonImage, "python", "XDG_CACHE_HOME", "manage.py requirements.txt",
		"pip install -r requirements.txt", djangoTest)
	candidates := slices.Clone(starters)
	if text, _ := os.ReadFile(filepath.Join(dir, "requirements.txt")); !strings.Contains(string(text), "pytest") {
		candidates = slices.Insert(candidates, 0, django)
	}
	s := firstMatch(dir, slices.DeleteFunc(candidates, func(s starter) bool { return !strings.HasPrefix(s.image, language+":") }))
	if s.kind() != "" {
		s.image = toolchain
	}
	return s
}

func firstMatch(dir string, starters []starter) starter {
	missing := func(file string) bool {
		_, err := os.Stat(filepath.Join(dir, file))
		return err != nil
	}
	for _, s := range starters {
		if !slices.ContainsFunc(s.files, missing) {
			return s
		}
	}
	return starter{image: "debian:bookworm", run: []string{`echo "put your tests here"`}}
}

// withoutTests replaces the test command, which fails in a project that has no tests. It reports whether it did.
func (s starter) withoutTests() (starter, bool) {
	last := len(s.run) - 1
	if s.kind() == "" || s.run[last] == djangoTest { // Django also finds tests.py, and passes without tests
		return s, false
	}
	s.run = append(slices.Clone(s.run[:last]), fmt.Sprintf(`echo "no tests yet; replace this line with: %s"`, s.run[last]))
	return s, true
}

// kind returns the file that identified the project, or "".
func (s starter) kind() string {
	if len(s.files) == 0 {
		return ""
	}
	return s.files[len(s.files)-1]
}

// plainPath matches a path that needs no quoting in a shell or a glob.
var plainPath = regexp.MustCompile(`^[\w.][\w./-]*$`)

// text returns the workflow file for a project in a subdirectory, or at the root if dir is "".
func (s starter) text(dir, branch string) string {
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	line("# Check this file with `slipway lint`. docs/reference/workflow.md describes every key.\nversion: 1\n")
	line("# These events start runs after `slipway repo link`.\non:\n  push:\n    branches: [%s]\n  pull_request:\n", strconv.Quote(branch))
	line("steps:\n  - id: test\n    image: %s\n    timeout: 30m", s.image)
	if len(s.env) > 0 {
		line("    env:\n      %s", strings.Join(s.env, "\n      "))
	}
	if len(s.caches) > 0 {
		line("    cache:")
	}
	for _, c := range s.caches {
		line("      - path: /cache/%s", c.name)
		if file := filepath.ToSlash(filepath.Join(dir, s.kind())); plainPath.MatchString(file) {
			line("        key: %[1]s-${{ hash('%[2]s') }}\n        restore: [%[1]s-]", c.name, file)
		} else {
			line("        key: %s", c.name)
		}
		if c.exclusive {
			line("        mode: exclusive")
		}
	}
	line("    run: |")
	if plainPath.MatchString(dir) { // a step starts at the root of the repository
		line("      cd %s", dir)
	} else if dir != "" {
		line("      cd './%s'", strings.ReplaceAll(dir, "'", `'\''`))
	}
	line("      %s", strings.Join(s.run, "\n      "))
	return b.String()
}
