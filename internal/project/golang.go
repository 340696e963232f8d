package project

import (
	"cmp"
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
	goNotServer = regexp.MustCompile(`^(5432|3306|6379|27017|4317|6060|9092)$`)
)

func goRecipe(s source, procs procfile) (*Recipe, string) {
	if !s.has("go.mod") {
		return nil, ""
	}
	mod, module := s.read("go.mod"), "app"
	if m := goModule.FindStringSubmatch(mod); m != nil && plainPath.MatchString(m[1]) {
		module = path.Base(m[1])
	}
	mains, libraries := goPackages(s)
	if len(mains) == 0 {
		return nil, "the Go module has no main package"
	}
	binary := func(dir string) string { return path.Base(path.Join(module, dir)) }
	dirs := slices.Sorted(maps.Keys(mains))
	chosen := slices.MaxFunc(dirs, func(a, b string) int {
		return goRank(binary(a), module, mains[a], procs) - goRank(binary(b), module, mains[b], procs)
	})
	minor := 0
	for _, m := range goVersion.FindAllStringSubmatch(mod, -1) {
		n, _ := strconv.Atoi(m[1]) // digits
		minor = max(minor, n)
	}
	r := &Recipe{Dockerignore: ignored + "**/.npmrc\n"}
	if minor < oldestGo {
		minor = currentGo
		r.note("Go 1.%d, because go.mod names no version from 1.%d on", minor, oldestGo)
	} else {
		r.note("Go 1.%d, from go.mod", minor)
	}
	r.Toolchain = "golang:1." + strconv.Itoa(minor) + "-bookworm"
	if len(dirs) > 1 {
		r.note("the main package %s, out of %s", goPath(chosen), strings.Join(dirs, ", "))
	}

	var d lines
	d.add("FROM %s AS build\nWORKDIR /src\nCOPY . .", r.Toolchain)
	for _, dir := range dirs {
		if dir == chosen || procs.uses(binary(dir)) {
			d.add("RUN --mount=type=cache,target=/go/pkg/mod --mount=type=cache,target=/root/.cache/go-build \\")
			d.add("    go build -buildvcs=false -o /out/%s %s", binary(dir), goPath(dir))
		}
	}
	d.add("\nFROM debian:bookworm-slim\nWORKDIR /app")
	d.add("COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/\nCOPY --from=build /out/ bin/")
	for _, dir := range []string{"assets", "config", "configs", "migrations", "public", "static", "templates", "views", "web"} {
		if s.hasDir(dir) {
			d.add("COPY --chown=%s %s %[2]s", appUser, dir)
			r.note("the image includes %s/, in case the program reads it", dir)
		}
	}
	d.add("ENV PATH=/app/bin:$PATH")
	if text := mains[chosen] + libraries; procs.web != "" || goNetwork.MatchString(text) {
		d.add("ENV PORT=%d\nEXPOSE $PORT", r.sourcePort(withoutClientPorts(text), goReadsPort, goPort, defaultPort))
	}
	d.add("USER %s\nCMD [\"/app/bin/%s\"]", appUser, binary(chosen))
	r.Dockerfile = d.String()
	return r, ""
}

// withoutClientPorts removes the addresses of databases and the like from source text.
func withoutClientPorts(text string) string {
	return goPort.ReplaceAllStringFunc(text, func(match string) string {
		if goNotServer.MatchString(cmp.Or(goPort.FindStringSubmatch(match)[1:]...)) {
			return ""
		}
		return match
	})
}

func goPath(dir string) string {
	if dir == "." {
		return dir
	}
	return "./" + dir
}

// goRank is higher for a main package that is more likely the service.
func goRank(binary, module, text string, procs procfile) (rank int) {
	for _, likely := range []bool{
		strings.Contains(procs.web, binary),
		goServer.MatchString(text),
		slices.Contains([]string{"server", "api", "web", "app"}, binary) || strings.HasSuffix(binary, "server"),
		binary == module,
	} {
		if rank *= 2; likely {
			rank++
		}
	}
	return rank
}

// goPackages returns the source of the module's main packages by directory, and that of its other packages.
func goPackages(s source) (mains map[string]string, libraries string) {
	const maxLibraries = 4 << 20
	mains = map[string]string{}
	var rest strings.Builder
	for _, name := range s.sources(".go") {
		if strings.HasSuffix(name, "_test.go") || inNestedModule(s, name) {
			continue
		}
		text := s.read(name)
		file, err := parser.ParseFile(token.NewFileSet(), name, text, parser.PackageClauseOnly)
		switch {
		case err != nil || !buildsOnLinux(text[:file.Package-1]):
		case file.Name.Name == "main":
			mains[path.Dir(name)] += text
		case rest.Len() < maxLibraries:
			rest.WriteString(text)
		}
	}
	return mains, rest.String()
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
