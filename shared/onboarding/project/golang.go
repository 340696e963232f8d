package project

import (
	"errors"
	"go/build/constraint"
	"go/parser"
	"go/token"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const (
	currentGo = 26
	oldestGo  = 21 // older modules build with the current version
)

var (
	goModule    = regexp.MustCompile(`(?m)^\s*module\s+"?([^\s"]+?)(?:/v\d+)?"?\s*(?://.*)?$`)
	goVersion   = regexp.MustCompile(`(?m)^\s*(?:go\s+|toolchain\s+go)1\.(\d+)`)
	goNetwork   = regexp.MustCompile(`"net"|"net/http"|gin-gonic/gin|labstack/echo|gofiber/fiber|valyala/fasthttp|google.golang.org/grpc`)
	goServer    = regexp.MustCompile(`ListenAndServe|net\.Listen\(|http\.Server\{|gin\.(Default|New)\(|(echo|fiber)\.New\(`)
	goReadsPort = regexp.MustCompile(`"PORT[",]`)
	goPort      = regexp.MustCompile(`"(?:0\.0\.0\.0|localhost|127\.0\.0\.1)?:(\d{2,5})"|(?i:"port",\s*"?|\bport\s*:?=\s*"?)(\d{2,5})\b`)
)

var goLanguage = language{name: "Go", manifests: "go.mod go.work", programs: "go", detect: goRecipe}

const goTemplate = `
FROM {{.Toolchain}} AS build
WORKDIR /src
{{args}}
{{if .Files}}{{install .Files "go mod download"}}{{else}}{{install "" ""}}{{end}}
{{assets}}
{{range .Builds}}
{{run (print "--mount=type=cache,target=/root/.cache/go-build go build -buildvcs=false -o " .)}}
{{end}}
# The program may read any other file at run time.
{{clean "vendor node_modules .netrc"}} && find . -name '*.go' -type f -delete
FROM debian:bookworm-slim
{{home .User}}
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build --chown={{.User}} /src /app
COPY --from=build /out/ bin/
ENV PATH=/app/bin:$PATH
{{with .Workdir}}WORKDIR /app/{{.}}{{end}}
{{start .User}}
`

func goRecipe(s source) (*Recipe, error) {
	module := readGoModule(s)
	chosen, reason, err := module.entryPoint(s)
	if err != nil {
		return nil, err
	}
	manifests := s.read("go.mod") + "\n" + s.read("go.work")
	minor, named := goMinor(s)
	r := newRecipe(s, goTemplate)
	if named {
		r.note("Go 1.%d, from %s", minor, s.first("go.work", "go.mod"))
	} else {
		r.note("Go 1.%d, because go.mod names no version from 1.%d on", minor, oldestGo)
	}
	r.Toolchain = goImage(minor)
	r.note("the main package %s, %s", goPath(chosen), reason)
	r.note("the image holds the project's files, except Go source and what .dockerignore lists")

	builds := map[string]string{}
	for _, dir := range append(module.namedIn(s.withScripts(s.commands)), chosen) {
		builds[module.binary(dir)] = "/out/" + module.binary(dir) + " " + goPath(dir)
	}
	r.values["Builds"] = builds
	r.inHome = true
	if !strings.Contains(s.commands, "/") { // the paths in a command start at the build context
		r.values["Workdir"] = s.home
	}
	if !s.hasDir("vendor") && !s.has("go.work") && !strings.Contains(manifests, "=> .") {
		r.values["Files"] = s.present("go.mod", "go.sum")
	}
	r.command = "/app/bin/" + module.binary(chosen)
	text := module.program(chosen)
	if s.web != "" || goNetwork.MatchString(text) {
		r.port = r.sourcePort(text, goReadsPort, goPort, defaultPort)
	}
	return r, nil
}

// goMinor returns the minor version that builds a project, and whether the project names it.
func goMinor(s source) (minor int, named bool) {
	for _, m := range goVersion.FindAllStringSubmatch(s.read("go.mod")+"\n"+s.read("go.work"), -1) {
		n, _ := strconv.Atoi(m[1]) // digits
		minor = max(minor, n)
	}
	if minor < oldestGo {
		return currentGo, false
	}
	return minor, true
}

func goImage(minor int) string { return "golang:1." + strconv.Itoa(minor) + "-bookworm" }

func goPath(dir string) string {
	if dir == "." {
		return dir
	}
	return "./" + dir
}

// goPackages is a module or a workspace. Its packages are known by their directories.
type goPackages struct {
	name    string
	mains   []string
	texts   map[string]string
	imports map[string][]string
}

func readGoModule(s source) goPackages {
	m := goPackages{name: "app", texts: map[string]string{}, imports: map[string][]string{}}
	if name := submatch(goModule, s.read("go.mod")); plainPath.MatchString(name) {
		m.name = path.Base(name)
	}
	mains := map[string]bool{}
	for _, name := range s.sources(".go") {
		if strings.HasSuffix(name, "_test.go") || (inNestedModule(s, name) && !s.has("go.work")) {
			continue
		}
		text := s.read(name)
		file, err := parser.ParseFile(token.NewFileSet(), name, text, parser.ImportsOnly)
		if err != nil || !buildsOnLinux(text[:file.Package-1]) {
			continue
		}
		dir := path.Dir(name)
		m.texts[dir] += text
		for _, spec := range file.Imports {
			m.imports[dir] = append(m.imports[dir], strings.Trim(spec.Path.Value, `"`))
		}
		if file.Name.Name == "main" {
			mains[dir] = true
		}
	}
	m.mains = slices.Sorted(maps.Keys(mains))
	return m
}

func (m goPackages) binary(dir string) string { return path.Base(path.Join(m.name, dir)) }

// namedIn returns the main packages whose binaries a command names.
func (m goPackages) namedIn(command string) []string {
	return slices.DeleteFunc(slices.Clone(m.mains), func(dir string) bool { return !mentions(command, m.binary(dir)) })
}

// program returns the source of a main package, and of the project's packages that it imports.
func (m goPackages) program(main string) string {
	var text strings.Builder
	dirs := []string{main}
	for i := 0; i < len(dirs); i++ {
		text.WriteString(m.texts[dirs[i]])
		for _, dir := range m.imports[dirs[i]] {
			for dir != "" && dir != m.name && m.texts[dir] == "" {
				_, dir, _ = strings.Cut(dir, "/")
			}
			if dir == m.name && m.texts[dir] == "" {
				dir = "."
			}
			if dir != "" && !slices.Contains(dirs, dir) {
				dirs = append(dirs, dir)
			}
		}
	}
	return text.String()
}

// entryPoint returns the service's main package, and the evidence for it.
func (m goPackages) entryPoint(s source) (dir, reason string, err error) {
	if mentions(s.web, "go") {
		return "", "", errors.New("the image has no Go toolchain for the web command; " + procfileLine("BINARY"))
	}
	dirs := slices.DeleteFunc(slices.Clone(m.mains), func(dir string) bool { return !s.inHome(dir) })
	if len(dirs) == 0 {
		return "", "", noService("the Go module has no main package")
	}
	reason = "which is the only one"
	narrow := func(why string, keep func(dir string) bool) {
		kept := slices.DeleteFunc(slices.Clone(dirs), func(dir string) bool { return !keep(dir) })
		if len(kept) > 0 && len(kept) < len(dirs) {
			reason = "the only one of " + strings.Join(dirs, ", ") + " that " + why
			dirs = kept
		}
	}
	for _, word := range slices.Backward(words(s.withScripts(s.web))) {
		narrow("the web command starts", func(dir string) bool { return path.Base(word) == m.binary(dir) })
	}
	narrow("starts a server", func(dir string) bool { return goServer.MatchString(m.program(dir)) })
	if len(dirs) == 1 {
		return dirs[0], reason, nil
	}
	var candidates []candidate
	for _, dir := range dirs {
		candidates = append(candidates, candidate{goPath(dir), procfileLine(m.binary(dir))})
	}
	return "", "", ambiguous("the main package", candidates)
}

func inNestedModule(s source, name string) bool {
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		if s.has(dir + "/go.mod") {
			return true
		}
	}
	return false
}

// buildsOnLinux evaluates the build constraint in the text before a package clause.
func buildsOnLinux(header string) bool {
	for line := range strings.Lines(header) {
		if expr, err := constraint.Parse(strings.TrimSpace(line)); err == nil {
			return expr.Eval(func(tag string) bool {
				return slices.Contains([]string{"linux", "unix", "cgo", "amd64", "arm64"}, tag) || strings.HasPrefix(tag, "go1.")
			})
		}
	}
	return true
}
