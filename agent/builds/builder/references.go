package builder

import (
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/builds/dockerfile"
)

const (
	// syntaxArg is the build argument that overrides the syntax directive.
	syntaxArg     = "BUILDKIT_SYNTAX"
	syntaxKeyword = "# syntax"

	nativePlatform = "linux/" + runtime.GOARCH
	// maxImageName keeps arguments that are defined by each other from growing exponentially.
	maxImageName = 512
	// unknownValue stands for a value that only BuildKit can compute. No image name contains it.
	unknownValue = "\x00"
)

var (
	fromFlag     = lazyregexp.New(`(?i)((?:--|[=,]["']?)from=["']?)([^\s,"'\\` + "`" + `]+)`)
	platformFlag = regexp.MustCompile(`--platform=(\S+)`)
	keywords     = strings.Fields("ADD ARG CMD COPY ENTRYPOINT ENV EXPOSE FROM HEALTHCHECK LABEL MAINTAINER ONBUILD RUN SHELL " +
		"STOPSIGNAL USER VOLUME WORKDIR")
)

// base is an image that a build reads.
type base struct {
	name    string // as fullName spells it
	foreign bool   // for another platform than the host's
}

// baseUse is a place in a Dockerfile that names a base.
type baseUse struct {
	base
	at      instruction
	written string // the name in the text
}

// variables holds the arguments that FROM can use.
type variables map[string]string

// expand returns a word with its variables replaced. The result contains unknownValue if it is uncertain.
func (v variables) expand(word string) string {
	known := true
	word, exact := dockerfile.Expand(word, func(name string) string {
		known = known && !strings.Contains(v[name], unknownValue)
		return v[name]
	})
	if !exact || !known || len(word) > maxImageName {
		return unknownValue
	}
	return unquote.Replace(word)
}

// variables evaluates the predefined arguments and those before the first FROM.
func (d *outline) variables(args map[string]string) variables {
	values := variables{"TARGETSTAGE": unknownValue}
	for _, prefix := range []string{"BUILD", "TARGET"} {
		values[prefix+"PLATFORM"] = nativePlatform
		values[prefix+"OS"] = "linux"
		values[prefix+"ARCH"] = runtime.GOARCH
		values[prefix+"VARIANT"] = unknownValue
	}
	for name := range values {
		value, given := args[name]
		if given {
			values[name] = value
		}
	}
	for _, in := range d.Globals {
		for _, declared := range declarations(in) {
			name := declared[0]
			value, given := args[name]
			switch {
			case given:
				values[name] = value
			case declared[1] == "" && values[name] != "":
				values[name] = unknownValue // older versions of BuildKit clear it, and newer ones keep it
			default:
				values[name] = values.expand(declared[1])
			}
		}
	}
	return values
}

// syntax returns the directive that names the frontend image. Its text is empty if there is none.
func (d *outline) syntax() instruction {
	for _, in := range d.Directives {
		if in.Keyword == "SYNTAX" {
			in.Keyword = syntaxKeyword
			return in
		}
	}
	return instruction{}
}

// baseUses returns the bases of the stages that target needs, and the frontend. complete is false if the
// build may read other images, whose names only BuildKit can determine.
func (d *outline) baseUses(target string, args map[string]string) (uses []baseUse, complete bool) {
	w := baseWalk{d: d, values: d.variables(args), visited: map[int]bool{}, complete: true}
	frontend := d.syntax()
	if args[syntaxArg] != "" {
		frontend = instruction{Keyword: syntaxArg, Text: args[syntaxArg]}
	}
	if frontend.Text != "" {
		w.add(baseUse{at: frontend, written: frontend.Text}, frontend.Text)
	}
	last := len(d.Stages) - 1
	if target != "" {
		last = stageIndex(d.Stages, target)
	}
	// Another frontend's instructions can define stages, which would look like images here.
	extended := slices.ContainsFunc(d.instructions(), func(in instruction) bool { return !slices.Contains(keywords, in.Keyword) })
	if last < 0 || extended {
		return w.uses, false
	}
	w.visit(last)
	return w.uses, w.complete
}

// stageIndex returns the index of the last stage with a name, or -1.
func stageIndex(stages []dockerfile.Stage, name string) int {
	for i, s := range slices.Backward(stages) {
		if s.Name != "" && strings.EqualFold(s.Name, name) {
			return i
		}
	}
	return -1
}

// baseWalk collects the bases of a stage and of the stages that it depends on.
type baseWalk struct {
	d        *outline
	values   variables
	visited  map[int]bool
	uses     []baseUse
	complete bool
}

func (w *baseWalk) visit(index int) {
	if index >= len(w.d.Stages) || w.visited[index] {
		return
	}
	w.visited[index] = true
	s := w.d.Stages[index]
	from := baseUse{at: s.Instructions[0], written: s.Base}
	platform := platformFlag.FindStringSubmatch(from.at.Text)
	if platform != nil {
		from.foreign = !slices.Contains([]string{"", "linux", runtime.GOARCH, nativePlatform}, w.values.expand(platform[1]))
	}
	w.follow(from, w.values.expand(s.Base), w.d.Stages[:index])
	for _, in := range s.Instructions[1:] {
		if in.Keyword == "ONBUILD" && fromFlag.MatchString(in.Text) {
			w.complete = false
		}
		if in.Keyword != "COPY" && in.Keyword != "RUN" {
			continue
		}
		for _, m := range fromFlag.FindAllStringSubmatch(flagsOf(in.Text), -1) {
			number, err := strconv.ParseUint(m[2], 10, 16)
			if err == nil {
				w.visit(int(number))
			} else {
				w.follow(baseUse{at: in, written: m[2]}, m[2], w.d.Stages)
			}
		}
	}
}

// follow handles a name that is one of the stages, scratch or an image.
func (w *baseWalk) follow(use baseUse, name string, stages []dockerfile.Stage) {
	index := stageIndex(stages, name)
	if index >= 0 {
		w.visit(index)
	} else if name != "scratch" {
		w.add(use, name)
	}
}

func (w *baseWalk) add(use baseUse, name string) {
	use.name = fullName(name)
	if use.name == "" {
		w.complete = false
		return
	}
	w.uses = append(w.uses, use)
}

// replaceIn makes the use name another image, in the Dockerfile's lines or the build's arguments. Line numbers stay.
func (u baseUse) replaceIn(lines []string, args map[string]string, image string) {
	if u.at.Keyword == syntaxArg {
		args[syntaxArg] = image
		return
	}
	own := lines[u.at.First-1 : u.at.Last]
	switch u.at.Keyword {
	case syntaxKeyword:
		own[0] = syntaxKeyword + "=" + image
	case "FROM":
		words := strings.Fields(u.at.Text)
		words[slices.Index(words, u.written)] = image
		clear(own)
		own[0] = "FROM " + strings.Join(words, " ")
	default:
		// Only the first match is a flag for certain. Later ones can be part of a command.
		for i, line := range own {
			for _, m := range fromFlag.FindAllStringSubmatchIndex(line, -1) {
				if line[m[4]:m[5]] == u.written && !strings.HasPrefix(strings.TrimSpace(line), "#") {
					own[i] = line[:m[4]] + image + line[m[5]:]
					return
				}
			}
		}
	}
}
