package project

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
)

// language is one kind of project.
type language struct {
	name string
	// manifests are patterns of the files that mark the top of a project. hints are files that also occur deeper in one.
	manifests, hints string
	// programs identify the language in a command.
	programs string
	// detect returns a noService error if the files hold no application. It is nil for a language without a recipe.
	detect func(s source) (*Recipe, error)
}

// languages have no precedence: their order is only that of messages.
var languages = []language{
	goLanguage, pythonLanguage, rubyLanguage, phpLanguage, javaLanguage, rustLanguage, nodeLanguage, staticLanguage,
	{name: ".NET", manifests: "*.csproj *.fsproj *.sln", programs: "dotnet"},
	{name: "Elixir", manifests: "mix.exs", programs: "mix elixir"},
	{name: "Deno", manifests: "deno.json deno.jsonc", programs: "deno"},
	{name: "Scala", manifests: "build.sbt", programs: "sbt"},
	{name: "Clojure", manifests: "project.clj deps.edn", programs: "lein clojure"},
	{name: "Gleam", manifests: "gleam.toml", programs: "gleam"},
	{name: "Swift", manifests: "Package.swift"},
	{name: "Dart", manifests: "pubspec.yaml", programs: "dart"},
	{name: "Haskell", manifests: "stack.yaml *.cabal"},
	{name: "Hugo", manifests: "hugo.toml hugo.yaml", programs: "hugo"},
}

// noService says that a language's files hold only a library or tools, so another language can be the service.
type noService string

func (e noService) Error() string { return string(e) }

// candidate is one reading of a project, with the line of a Procfile or Staticfile that selects it.
type candidate struct{ evidence, selector string }

func procfileLine(command string) string { return "write `web: " + command + "` in a Procfile" }

func ambiguous(what string, candidates []candidate) error {
	var text strings.Builder
	for _, c := range candidates {
		fmt.Fprintf(&text, "\n  %s: %s", c.evidence, c.selector)
	}
	return fmt.Errorf("there are several candidates for %s:%s", what, text.String())
}

// match returns a file that one of the patterns matches, or "".
func (s source) match(patterns string) string {
	for pattern := range strings.FieldsSeq(patterns) {
		for _, name := range s.files {
			if matches, _ := path.Match(pattern, name); matches {
				return name
			}
		}
	}
	return ""
}

func (l language) marker(s source) string { return s.match(l.manifests + " " + l.hints) }

func (l language) recipe(s source) (*Recipe, error) {
	if l.detect == nil {
		return nil, fmt.Errorf("there is no recipe for %s (%s)", l.name, l.marker(s))
	}
	r, err := l.detect(s)
	if err != nil {
		return nil, err
	}
	if s.home != "" && !r.inHome && s.web == "" {
		return nil, noService(fmt.Sprintf("%s is not a part of the build context's %s project; `build: .` builds it alone", s.home, l.name))
	}
	return r, r.render(s)
}

// hasProgram reports whether a directory has more than a service's settings.
func (s source) hasProgram() bool {
	marked := slices.ContainsFunc(languages, func(l language) bool { return l.marker(s) != "" })
	return marked || len(s.sources(".go", ".py", ".js", ".ts", ".rb")) > 0
}

// detect returns the only recipe that the evidence supports.
func detect(s source) (*Recipe, error) {
	if s.has("Staticfile") && s.web == "" {
		return staticLanguage.recipe(s)
	}
	l, named := commandLanguage(s)
	if named {
		return l.recipe(s)
	}
	if err := checkProgram(s); err != nil {
		return nil, err
	}
	var recipes, sites []*Recipe
	var candidates []candidate
	var refusal error
	var reasons []string
	for _, l := range languages {
		marker := l.marker(s)
		if marker == "" {
			continue
		}
		r, err := l.recipe(s)
		_, library := errors.AsType[noService](err)
		switch {
		case library:
			reasons = append(reasons, err.Error())
		case err != nil:
			refusal = err
			candidates = append(candidates, candidate{l.name + " (" + marker + ")", strings.ReplaceAll(err.Error(), "\n", "\n  ")})
		case r.auxiliary:
			sites = append(sites, r)
		default:
			recipes = append(recipes, r)
			candidates = append(candidates, candidate{l.name + " (" + marker + ")", procfileLine(r.command)})
		}
	}
	switch {
	case len(candidates) > 1:
		return nil, ambiguous("the language", candidates)
	case refusal != nil:
		return nil, refusal
	case len(recipes) == 1:
		return recipes[0], nil
	case len(sites) > 0 && sites[0].values["Root"] == "." && s.projectsBelow() != "":
		reasons = append(reasons, "serving index.html would publish the source of other projects; to do so, "+staticfileLine("."))
	case len(sites) > 0 && (len(reasons) == 0 || s.home != ""):
		return sites[0], nil // the index.html of a Node project is an input of its build
	case len(sites) > 0: // serving these files could publish a program's source
		reasons = append(reasons, "if this is a static site, write `root: DIRECTORY` in a Staticfile")
	case len(reasons) == 0:
		reasons = append(reasons, "this is not a Go, Node, Bun, Python, Ruby, PHP, Java or Rust project, nor a static site "+
			"(files that git ignores do not count)")
	}
	return nil, errors.New(strings.Join(reasons, "; ") + s.projectsBelow())
}

// commandLanguage returns the language of the last known program in the web command, or in the script that it runs.
func commandLanguage(s source) (language, bool) {
	for _, word := range slices.Backward(words(s.withScripts(s.web))) {
		for _, l := range languages {
			if slices.Contains(strings.Fields(l.programs), path.Base(word)) && l.marker(s) != "" {
				return l, true
			}
		}
	}
	if s.web != "" && s.has("go.mod") && len(readGoModule(s).namedIn(s.web)) > 0 {
		return goLanguage, true
	}
	return language{}, false
}

// checkProgram fails if the web command starts with the program of a language that the project does not have.
func checkProgram(s source) error {
	program, _, _ := strings.Cut(s.web, " ")
	for _, l := range languages {
		if slices.Contains(strings.Fields(l.programs), program) {
			return fmt.Errorf("the web command runs %s, but there is no %s", program, strings.Fields(l.manifests)[0])
		}
	}
	return nil
}

// projectsBelow returns a line that lists the projects in subdirectories, or "".
func (s source) projectsBelow() string {
	var dirs []string
	for _, name := range s.files {
		dir := path.Dir(name)
		near := dir != "." && strings.Count(dir, "/") < 2 && !auxiliary.MatchString(name)
		if near && isManifest(path.Base(name)) && !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}
	if len(dirs) == 0 {
		return ""
	}
	return "\n  these directories hold projects, which can be deployed from there: " + strings.Join(dirs, ", ")
}

func isManifest(name string) bool {
	if name == "Procfile" || slices.Contains(DockerfileNames, name) {
		return true
	}
	s := source{files: []string{name}}
	return slices.ContainsFunc(languages, func(l language) bool { return s.match(l.manifests) != "" })
}

// IsRoot reports whether a directory is the top of a project.
func IsRoot(fsys fs.FS) bool {
	entries, _ := fs.ReadDir(fsys, ".") // an unreadable directory is no project
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return isManifest(e.Name()) })
}

// Hint returns a file that suggests that a directory without a manifest is a project, or "".
func Hint(fsys fs.FS) string {
	for _, l := range languages {
		for name := range strings.FieldsSeq(l.hints) {
			if _, err := fs.Stat(fsys, name); err == nil {
				return name
			}
		}
	}
	return ""
}
