package project

import (
	"path"
	"regexp"
	"slices"
	"strings"
)

var (
	goTestFile    = regexp.MustCompile(`_test\.go$`)
	goTestSupport = regexp.MustCompile(`test.*\.go$`)
	goSourcePath  = regexp.MustCompile(`runtime\.(Caller\(0|GOROOT\()\)`)
	goEmbed       = regexp.MustCompile(`(?m)^\s*//go:embed +(?:all:)?([\w./-]+)`)
	rustFile      = regexp.MustCompile(`\.rs$`)
	rustTest      = regexp.MustCompile(`#\[[\w:]*test\b`)
	javaTestFile  = regexp.MustCompile(`(^|/)src/\w*[tT]est/.*\.(java|kt|groovy|scala)$`)
)

// goWithCacheProgram is the first minor version with GOCACHEPROG.
const goWithCacheProgram = 24

func goStarter(s source) *Starter {
	minor, _ := goMinor(s)
	t := &Starter{Manifest: s.first("go.sum"), Image: goImage(minor), Test: "go test ./..."}
	t.HasTests = slices.ContainsFunc(s.testFiles(goTestFile, nil), func(name string) bool { return !inNestedModule(s, name) })
	t.cache("GOMODCACHE", StarterCache{Name: "go-mod"})
	if minor >= goWithCacheProgram {
		t.ToolCache = []string{"go"}
		t.trimPaths(s)
	} else {
		t.cache("GOCACHE", StarterCache{Name: "go-build", Compiled: true})
		t.Test = "go test -count=1 ./..." // a directory cache would replay results after a change of the images
	}
	generated := missingEmbed(s)
	if generated != "" {
		t.assets(s)
		t.note("the code embeds %s, which is not in the repository; the step must build it before the tests", generated)
	}
	t.run("go vet ./...")
	t.note("`go vet ./...` runs first, and its findings also fail the step")
	t.noteServers(s.read("go.mod"))
	return t
}

// trimPaths lets all workspaces share compiled packages, unless the tests may find their files by the paths of their sources.
func (t *Starter) trimPaths(s source) {
	users := s.testFiles(goTestSupport, goSourcePath)
	if len(users) > 0 {
		t.note("%s uses a path that -trimpath would change; if the tests pass with `GOFLAGS: -trimpath`, they get more cache hits", users[0])
		return
	}
	t.Env = append(t.Env, "GOFLAGS: -trimpath")
}

// missingEmbed returns an embedded path that only a build creates, or "".
func missingEmbed(s source) string {
	for _, name := range s.sources(".go") {
		for _, m := range goEmbed.FindAllStringSubmatch(s.read(name), -1) {
			embedded := path.Join(path.Dir(name), m[1])
			if !slices.ContainsFunc(s.files, func(file string) bool { return strings.HasPrefix(file, embedded) }) {
				return embedded
			}
		}
	}
	return ""
}

func isCargoWorkspace(s source) bool { return strings.Contains(s.read("Cargo.toml"), "[workspace]") }

func rustStarter(s source) *Starter {
	t := &Starter{Manifest: s.first("Cargo.lock"), Image: rustImage, Test: "cargo test --workspace"}
	t.HasTests = len(s.testFiles(rustFile, rustTest)) > 0
	if s.has("Cargo.lock") {
		t.Test += " --locked"
	}
	t.cache("CARGO_HOME", StarterCache{Name: "cargo"})
	t.outputCache = "cargo-target"
	t.cache("CARGO_TARGET_DIR", StarterCache{Name: t.outputCache, Snapshot: true, Compiled: true})
	// A project's build.build-dir may lie in CARGO_HOME, which all branches share.
	t.Env = append(t.Env, "CARGO_BUILD_BUILD_DIR: /cache/"+t.outputCache)
	if !strings.Contains(s.read(".cargo/config.toml")+s.read(".cargo/config"), "target-dir") {
		t.output = "target"
		t.outputEnv = []string{`CARGO_BUILD_BUILD_DIR: "{workspace-root}/target"`}
	}
	t.assets(s)
	t.noteServers(s.read("Cargo.toml"))
	if isCargoWorkspace(s) {
		t.noteWorkspace(s, "Cargo.toml", "database clients")
	}
	return t
}

func javaStarter(s source) *Starter {
	maven := s.has("pom.xml")
	_, script, _ := javaModule(s, maven) // a library has none
	script += s.read(s.first("pom.xml", "build.gradle", "build.gradle.kts"))
	version := javaVersion(s.read("system.properties") + script)
	t := &Starter{HasTests: len(s.testFiles(javaTestFile, nil)) > 0}
	t.noteServers(script)
	if maven {
		t.Image = mavenImage(version)
		t.Caches = []StarterCache{{Name: "maven", Snapshot: true}}
		t.Test = "mvn -B -Dmaven.repo.local=/cache/maven verify"
		return t
	}
	g := chooseGradle(s, version)
	t.Image = g.image
	t.Manifest = s.first("build.gradle.kts", "build.gradle")
	t.cache("GRADLE_USER_HOME", StarterCache{Name: "gradle", Snapshot: true})
	t.ToolCache = []string{"gradle"}
	if g.wrapper {
		t.run(prepareWrapper)
	}
	if g.jdk != version && javaToolchain.MatchString(script) {
		t.apt("openjdk-" + version + "-jdk-headless")
	}
	t.Test = g.program + " --no-daemon --build-cache check"
	return t
}
