// Package project works out how to build and run a directory of source code. It reads a
// Dockerfile and a Procfile, and generates the Dockerfile and the service file that are missing.
package project

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/scriptshell"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// maxFile is how much of a file is read, in bytes.
const maxFile = 1 << 20

// Project is what a directory says about how it is built and run.
type Project struct {
	// Dockerfile is the name of the project's own Dockerfile, or "".
	Dockerfile string
	// Recipe is the generated Dockerfile of a project without its own, or nil.
	Recipe *Recipe
	// Unbuildable says why there is neither.
	Unbuildable string

	// Warnings name what will probably not work as the user intends.
	Warnings []string

	source   source
	image    image
	procfile procfile
	// detected is Recipe, or the recipe from which the project's Dockerfile was once written.
	detected *Recipe
}

// Options are what the service file and the rest of the repository say about a project.
type Options struct {
	Build ci.Build
	// Command replaces the Procfile's web process. Others are the commands of further processes and jobs.
	Command string
	Others  []string
	// Home is the service's directory, if the build context is above it.
	Home string
	// Siblings is the result of the function of that name.
	Siblings []string
}

// OptionsOf returns the options of a service file, which may be nil. home is its project's directory, and top its build context.
func OptionsOf(file *service.File, home, top string) Options {
	if file == nil {
		return Options{}
	}
	config := file.Default.Config
	o := Options{Command: commandLine(config.Command, config.Args), Others: []string{commandLine(config.Before, nil)}}
	if file.Build != nil {
		o.Build = *file.Build
	}
	for _, p := range slices.Concat(config.Processes, config.Jobs) {
		o.Others = append(o.Others, commandLine(p.Command, p.Args))
	}
	below, found := strings.CutPrefix(path.Clean(home), strings.TrimPrefix(path.Clean(top)+"/", "./"))
	if found && below != "." {
		o.Home = below
	}
	return o
}

func commandLine(command, args []string) string {
	line, isLine := scriptshell.Line(command)
	if isLine {
		return line
	}
	return strings.Join(slices.Concat(command, args), " ")
}

// source is the part of a directory that a build receives, with the user's choices.
type source struct {
	fsys    fs.FS
	dir     string   // of files in fsys
	files   []string // sorted
	tracked []string

	build    ci.Build
	home     string
	siblings []string
	web      string // the service's command, or ""
	commands string // of all processes, one to a line
}

// DockerfileNames are the names of a project's own Dockerfile, in the order of preference.
var DockerfileNames = []string{"Dockerfile", "dockerfile", "Containerfile"}

// Inspect examines the listed files of a directory. A file that git ignores must not be listed, because no build receives it.
// tracked lists those of the files that git tracks.
func Inspect(fsys fs.FS, files, tracked []string, o Options) *Project {
	s := source{fsys: fsys, files: slices.Sorted(slices.Values(files)), tracked: tracked, build: o.Build, siblings: o.Siblings}
	if o.Home != "" && s.sub(o.Home).hasProgram() {
		s.home = o.Home
	}
	procs := parseProcfile(s.read("Procfile"))
	s.web = cmp.Or(o.Command, procs.web)
	s.commands = strings.Join(slices.Concat([]string{s.web, procs.release}, o.Others, slices.Sorted(maps.Values(procs.others))), "\n")
	p := &Project{source: s, procfile: procs}
	p.Dockerfile = cmp.Or(o.Build.Dockerfile, s.first(DockerfileNames...))
	text := s.read(p.Dockerfile)
	if p.Dockerfile == "" {
		recipe, err := detect(s)
		if err != nil {
			p.Unbuildable = cmp.Or(procs.err, err).Error()
			return p
		}
		p.use(recipe)
		text = recipe.Dockerfile
	} else if strings.HasPrefix(text, generatedHeader) {
		p.detected, _ = detect(s) // the Dockerfile is valid without a recipe
	}
	p.image = parseDockerfile(text, o.Build)
	p.checkDockerfile(text)
	return p
}

func (p *Project) use(r *Recipe) {
	p.Recipe = r
	p.detected = r
	p.Warnings = r.warnings
}

func (s source) has(name string) bool {
	_, found := slices.BinarySearch(s.files, name)
	return found
}

func (s source) hasDir(name string) bool {
	i, _ := slices.BinarySearch(s.files, name+"/")
	return i < len(s.files) && strings.HasPrefix(s.files[i], name+"/")
}

// first returns the first of the files that exists, or "".
func (s source) first(names ...string) string {
	if i := slices.IndexFunc(names, s.has); i >= 0 {
		return names[i]
	}
	return ""
}

// present returns those of the files that exist, separated by spaces.
func (s source) present(names ...string) string {
	return strings.Join(slices.DeleteFunc(names, func(name string) bool { return !s.has(name) }), " ")
}

// plainText drops byte order marks, and the zero bytes of the UTF-16 that PowerShell writes.
var plainText = strings.NewReplacer("\ufeff", "", "\xff\xfe", "", "\x00", "")

var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// read returns a file's text with Unix line ends. It is empty if the file cannot be read, which the build then reports.
func (s source) read(name string) string {
	if !s.has(name) {
		return ""
	}
	f, err := s.fsys.Open(path.Join(s.dir, name))
	if err != nil {
		return ""
	}
	defer f.Close()
	text, _ := io.ReadAll(io.LimitReader(f, maxFile))
	return lineEnds.Replace(plainText.Replace(string(text)))
}

var (
	auxiliary = regexp.MustCompile(`(^|/)([._][^/]*|vendor|node_modules|site-packages|testdata|tests?|examples?|docs|tools|hack|scripts)/`)
	plainPath = regexp.MustCompile(`^[\w./@+-]+$`)
)

// sources returns the application's files with one of the extensions, those near the top first.
// Their paths need no quoting.
func (s source) sources(extensions ...string) (found []string) {
	for _, name := range s.files {
		if slices.Contains(extensions, path.Ext(name)) && !auxiliary.MatchString(name) && plainPath.MatchString(name) {
			found = append(found, name)
		}
	}
	slices.SortStableFunc(found, func(a, b string) int { return strings.Count(a, "/") - strings.Count(b, "/") })
	return found
}

// lines builds a text.
type lines struct{ strings.Builder }

func (l *lines) add(format string, args ...any) { fmt.Fprintf(l, format+"\n", args...) }

// sub returns the source of a subdirectory.
func (s source) sub(dir string) source {
	if dir == "." || dir == "" {
		return s
	}
	sub := source{fsys: s.fsys, dir: path.Join(s.dir, dir)}
	for _, name := range s.files {
		if rest, found := strings.CutPrefix(name, dir+"/"); found {
			sub.files = append(sub.files, rest)
		}
	}
	return sub
}

// inHome reports whether a path can be the service's entry point.
func (s source) inHome(name string) bool {
	return s.home == "" || strings.HasPrefix(name+"/", s.home+"/")
}

// dirsWith returns the subdirectories that hold one of the files.
func (s source) dirsWith(names ...string) (dirs []string) {
	for _, name := range s.files {
		dir := path.Dir(name)
		// apps/docs is an application, although docs is not.
		skipped := auxiliary.MatchString(strings.Replace(name, "apps/docs/", "", 1))
		if dir != "." && slices.Contains(names, path.Base(name)) && !skipped && plainPath.MatchString(dir) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// text returns the content of the first files with one of the extensions.
func (s source) text(extensions ...string) string {
	const maxFiles = 100
	var texts []string
	for _, name := range s.files {
		if len(texts) < maxFiles && slices.Contains(extensions, path.Ext(name)) && !strings.Contains("/"+name, "/test") {
			texts = append(texts, s.read(name))
		}
	}
	return strings.Join(texts, "\n")
}

// submatch returns the first group of a pattern's first match that is not empty.
func submatch(pattern *regexp.Regexp, text string) string {
	m := pattern.FindStringSubmatch(text)
	if m == nil {
		return ""
	}
	return cmp.Or(m[1:]...)
}

// ContextFS returns a build context in a work tree. Unlike fs.Sub, it can open a Dockerfile above the context.
func ContextFS(tree fs.FS, context string) fs.FS { return contextFS{tree, context} }

type contextFS struct {
	tree fs.FS
	dir  string
}

func (c contextFS) Open(name string) (fs.File, error) { return c.tree.Open(path.Join(c.dir, name)) }

// Refusal returns why a project without a Dockerfile cannot be built, followed by the remedy that always applies.
func (p *Project) Refusal(remedy string) string {
	if strings.Contains(p.Unbuildable, "\n") {
		return "it has no Dockerfile, and " + p.Unbuildable + "\n  or " + remedy
	}
	return "it has no Dockerfile, and " + p.Unbuildable + "; " + remedy
}

// decode reads a JSON file. Its error has the line.
func (s source) decode(name string, v any) error {
	text := s.read(name)
	err := json.Unmarshal([]byte(text), v)
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		name = fmt.Sprintf("%s:%d", name, 1+strings.Count(text[:syntax.Offset], "\n"))
	}
	if err != nil {
		return fmt.Errorf("%s is not valid: %w", name, err)
	}
	return nil
}
