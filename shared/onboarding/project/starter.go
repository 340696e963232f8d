package project

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Starter is a step that installs a project as its recipe does, with the development dependencies, and runs its tests.
type Starter struct {
	// Language is a lowercase name. Dir is the project's directory below the inspected one, or ".".
	Language, Dir string
	// Manifest is the file that keys the caches.
	Manifest string
	Image    string
	Env      []string // NAME: value
	// Services are entries of the step's key of that name.
	Services []string
	Caches   []StarterCache
	// ToolCache is the step's tool_cache.
	ToolCache []string
	// Install precedes Test, which has something to run only if HasTests is set.
	Install  []string
	Test     string
	HasTests bool
	Notes    []string
	// Incremental says that the step has `workspace: incremental`.
	Incremental bool

	// output is the directory below Dir that the tool builds or installs into, or "". outputCache names a cache that takes its place.
	output, outputCache string
	// outputEnv has the variables that keep all outputs in that directory.
	outputEnv []string
}

// StarterCache is a directory in /cache. Tools are pointed there, so that they keep working in an image with another user or home.
type StarterCache struct {
	Name string
	// Snapshot gives each step its own copy. It is for installed packages, build directories, and download
	// stores that their tool does not share safely.
	Snapshot bool
	// Compiled says that it holds code for one platform, so it stays on its host.
	Compiled bool
}

// starterKind is a language with a starter. covers reports whether the starter of a project also tests those below it.
type starterKind struct {
	language  string
	manifests string
	starter   func(source) *Starter
	covers    func(source) bool
}

var starterKinds = []starterKind{
	{"go", "go.mod", goStarter, nil},
	{"python", "uv.lock poetry.lock requirements.txt Pipfile pyproject.toml setup.py manage.py", pythonStarter, func(source) bool { return true }},
	{"ruby", "Gemfile", rubyStarter, nil},
	{"php", "composer.json", phpStarter, func(source) bool { return true }},
	{"java", "pom.xml gradlew " + javaLanguage.manifests, javaStarter, func(source) bool { return true }},
	{"rust", "Cargo.toml", rustStarter, isCargoWorkspace},
	{"node", "package.json", nodeStarter, isWorkspace},
}

// maxStarterDepth is how far below the top a project is looked for.
const maxStarterDepth = 3

var notOwnCode = regexp.MustCompile(`(^|/)(fixtures?|templates?|samples?|third[_-]party|e2e|benchmarks?|public|static|spec)(/|$)`)

// Starters returns the steps that run the tests of the project and of those in its subdirectories.
// If none has tests, the result is one step without HasTests, or empty for an unknown kind of project.
func (p *Project) Starters() []*Starter {
	var all []*Starter
	for _, kind := range starterKinds {
		all = append(all, kind.find(p.source)...)
	}
	tested := slices.DeleteFunc(slices.Clone(all), func(t *Starter) bool { return !t.HasTests })
	if len(tested) > 0 {
		return tested
	}
	all = slices.DeleteFunc(all, func(t *Starter) bool { return t.Dir != "." })
	if len(all) == 0 {
		return scriptStarter(p.source)
	}
	own := slices.IndexFunc(all, func(t *Starter) bool { return p.Recipe != nil && t.Image == p.Recipe.Toolchain })
	return []*Starter{all[max(own, 0)]}
}

// versionFromGit matches the tools that derive a version from earlier commits and tags.
var versionFromGit = regexp.MustCompile(`(?i)setuptools.scm|hatch-vcs|versioneer|dynamic-versioning|\bpbr\b|git.describe|git-?version|jgitver|axion-release|ratchetFrom|nx affected`)

// Checkout returns the entries of a starter's key of that name.
func (p *Project) Checkout(t *Starter) (entries []string) {
	s := p.source.sub(cmp.Or(t.Dir, "."))
	manifests := strings.Fields("pyproject.toml setup.py setup.cfg package.json pom.xml build.gradle build.gradle.kts Cargo.toml build.rs")
	if t.Language == "" {
		manifests = append(manifests, t.Manifest) // the Makefile or script that runs the tests
	}
	if !slices.ContainsFunc(manifests, func(name string) bool { return versionFromGit.MatchString(s.read(name)) }) {
		entries = append(entries, "depth: 1")
	}
	if p.source.has(".gitmodules") {
		entries = append(entries, "submodules: true")
	}
	return entries
}

// WithoutStarter names the project's languages whose tests Starters cannot find.
func (p *Project) WithoutStarter() (names []string) {
	for _, l := range languages {
		if l.detect == nil && l.name != "Hugo" && l.marker(p.source) != "" {
			names = append(names, l.name)
		}
	}
	return names
}

func (k starterKind) find(s source) (found []*Starter) {
	manifests := strings.Fields(k.manifests)
	dirs := slices.Compact(slices.Sorted(slices.Values(s.dirsWith(manifests...))))
	if s.first(manifests...) != "" {
		dirs = slices.Insert(dirs, 0, ".")
	}
	var covered []string
	for _, dir := range dirs {
		below := slices.ContainsFunc(covered, func(top string) bool { return top == "." || strings.HasPrefix(dir, top+"/") })
		foreign := dir != "." && (!s.inHome(dir) || notOwnCode.MatchString(dir) || strings.Count(dir, "/") >= maxStarterDepth)
		if below || foreign {
			continue
		}
		project := s.sub(dir)
		t := k.starter(project)
		t.Language = k.language
		t.Dir = dir
		t.Manifest = cmp.Or(t.Manifest, project.first(manifests...))
		found = append(found, t)
		if t.HasTests && k.covers != nil && k.covers(project) {
			covered = append(covered, dir)
		}
	}
	return found
}

var makeTest = regexp.MustCompile(`(?m)^([\w./-]+ +)*test( +[\w./-]+)*\s*:`)

// scriptStarter finds the tests of a project in another language.
func scriptStarter(s source) []*Starter {
	t := &Starter{Dir: ".", Image: "buildpack-deps:bookworm", HasTests: true}
	t.note("the image has only a C compiler and common tools; name another if the tests need more")
	script := s.first("script/test", "scripts/test.sh", "test.sh")
	switch {
	case s.has("CMakeLists.txt"): // a Makefile beside it need not build the same tests
		t.Manifest = "CMakeLists.txt"
		t.Test = "YOUR-TEST-COMMAND"
		t.HasTests = false
		t.output = "build"
	case makeTest.MatchString(s.read("Makefile")):
		t.Manifest = "Makefile"
		t.Test = "make test"
	case script != "":
		t.Manifest = script
		t.Test = "chmod +x " + script + " && ./" + script
	default:
		return nil
	}
	return []*Starter{t}
}

func (t *Starter) note(format string, args ...any) {
	t.Notes = append(t.Notes, fmt.Sprintf(format, args...))
}

// run adds the commands that are not empty. Each part of a chain gets a line, because -e ignores a failure before &&.
func (t *Starter) run(commands ...string) {
	for _, command := range commands {
		if command != "" {
			t.Install = append(t.Install, strings.Split(command, " && ")...)
		}
	}
}

func (t *Starter) cache(variable string, c StarterCache) {
	t.Env = append(t.Env, variable+": /cache/"+c.Name)
	t.Caches = append(t.Caches, c)
}

func (t *Starter) apt(packages string) {
	t.run(strings.TrimPrefix(aptInstall(packages), "RUN "))
}

// assets builds a package.json beside another language, whose pages may not render without it.
func (t *Starter) assets(s source) {
	pkg, _ := readPackage(s) // a missing file has no scripts
	if pkg.buildScript() == "" || s.home != "" {
		return
	}
	version, _ := nodeVersion(s, pkg)
	manager := nodeManager(s, pkg)
	t.run("if ! command -v npm; then",
		"  curl -fsSo /tmp/node.tab https://nodejs.org/dist/index.tab",
		"  release=$(grep -m 1 -o '^v"+version+`\b[0-9.]*' /tmp/node.tab)`,
		`  arch=$(dpkg --print-architecture)`,
		`  [ "$arch" != amd64 ] || arch=x64`,
		`  curl -fsSo /tmp/node.tgz "https://nodejs.org/dist/$release/node-$release-linux-$arch.tar.gz"`,
		`  tar -xzf /tmp/node.tgz -C /usr/local --strip-components=1`,
		"fi")
	t.Env = append(t.Env, manager.env...)
	t.run(manager.provide, manager.install, manager.name+" run "+pkg.buildScript())
}

const testDatabaseURL = "postgresql://postgres:test@db:5432/test"

// postgres gives the tests a database.
func (t *Starter) postgres() {
	t.Services = append(t.Services,
		`{ id: db, image: "postgres:17", env: { POSTGRES_PASSWORD: test, POSTGRES_DB: test }, ready: { cmd: pg_isready -h 127.0.0.1 } }`)
	t.Env = append(t.Env, "DATABASE_URL: "+testDatabaseURL)
	t.note("the tests get an empty PostgreSQL database as DATABASE_URL")
}

var serverClient = regexp.MustCompile(`(?i)\b(psycopg2?|asyncpg|pgx?|lib/pq|postgres(ql)?|mysql\w*|mongo\w*|pymongo|(io)?redis|testcontainers)\b`)

// noteServers names a client among the dependencies, because only the project knows whether its tests need the server.
func (t *Starter) noteServers(manifest string) {
	client := serverClient.FindString(manifest)
	switch {
	case strings.Contains(manifest, "testcontainers"):
		t.note("the project uses Testcontainers; add `docker: private` to the step")
	case client != "" && len(t.Services) == 0:
		t.note("the project uses %s; if its tests need that server, add it to the step's `services`, "+
			"where `ports: [%d]` makes it answer on localhost", client, serverPort(client))
	}
}

// serverPort returns the usual port of the server of a serverClient.
func serverPort(client string) int {
	for name, port := range map[string]int{"mysql": 3306, "mongo": 27017, "redis": 6379} {
		if strings.Contains(strings.ToLower(client), name) {
			return port
		}
	}
	return 5432
}

var dependencyDir = regexp.MustCompile(`(^|/)(\.[^/]*|vendor|node_modules|site-packages|testdata)/`)

// testFiles returns the project's own files with such a name, and such a content unless that is nil.
func (s source) testFiles(name, content *regexp.Regexp) []string {
	return slices.DeleteFunc(slices.Clone(s.files), func(file string) bool {
		if !name.MatchString(file) || dependencyDir.MatchString(file) {
			return true
		}
		return content != nil && !content.MatchString(s.read(file))
	})
}
