package builder

import (
	"os"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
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
	fromFlag     = regexp.MustCompile(`(?i)((?:--|[=,]["']?)from=["']?)([^\s,"'\\` + "`" + `]+)`)
	platformFlag = regexp.MustCompile(`--platform=(\S+)`)
	expansion    = regexp.MustCompile(`^(\w+)(?:(:[-+])([^$]*))?$`)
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
	if strings.ContainsAny(word, "\\`") {
		return unknownValue
	}
	word = os.Expand(word, func(ref string) string {
		m := expansion.FindStringSubmatch(ref)
		if m == nil || strings.Contains(v[m[1]], unknownValue) {
			return unknownValue
		}
		value := v[m[1]]
		useDefault := m[2] == ":-" && value == ""
		useAlternative := m[2] == ":+" && value != ""
		if useDefault || useAlternative {
			return m[3]
		}
		return value
	})
	if len(word) > maxImageName {
		return unknownValue
	}
	return unquote.Replace(word)
}

// variables evaluates the predefined arguments and those before the first FROM.
func (d *dockerfile) variables(args map[string]string) variables {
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
	for _, in := range d.globals {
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
func (d *dockerfile) syntax() instruction {
	for i, line := range d.lines {
		m := directive.FindStringSubmatch(line)
		if m == nil {
			break
		}
		if strings.EqualFold(m[1], "syntax") {
			return instruction{keyword: syntaxKeyword, text: m[2], first: i + 1, last: i + 1}
		}
	}
	return instruction{}
}

// baseUses returns the bases of the stages that target needs, and the frontend. complete is false if the
// build may read other images, whose names only BuildKit can determine.
func (d *dockerfile) baseUses(target string, args map[string]string) (uses []baseUse, complete bool) {
	w := baseWalk{d: d, values: d.variables(args), visited: map[int]bool{}, complete: true}
	frontend := d.syntax()
	if args[syntaxArg] != "" {
		frontend = instruction{keyword: syntaxArg, text: args[syntaxArg]}
	}
	if frontend.text != "" {
		w.add(baseUse{at: frontend, written: frontend.text}, frontend.text)
	}
	last := len(d.stages) - 1
	if target != "" {
		last = stageIndex(d.stages, target)
	}
	// Another frontend's instructions can define stages, which would look like images here.
	extended := slices.ContainsFunc(d.instructions(), func(in instruction) bool { return !slices.Contains(keywords, in.keyword) })
	if last < 0 || extended {
		return w.uses, false
	}
	w.visit(last)
	return w.uses, w.complete
}

// stageIndex returns the index of the last stage with a name, or -1.
func stageIndex(stages []stage, name string) int {
	for i, s := range slices.Backward(stages) {
		if s.name != "" && strings.EqualFold(s.name, name) {
			return i
		}
	}
	return -1
}

// baseWalk collects the bases of a stage and of the stages that it depends on.
type baseWalk struct {
	d        *dockerfile
	values   variables
	visited  map[int]bool
	uses     []baseUse
	complete bool
}

func (w *baseWalk) visit(index int) {
	if index >= len(w.d.stages) || w.visited[index] {
		return
	}
	w.visited[index] = true
	s := w.d.stages[index]
	from := baseUse{at: s.instructions[0], written: s.base}
	platform := platformFlag.FindStringSubmatch(from.at.text)
	if platform != nil {
		from.foreign = !slices.Contains([]string{"", "linux", runtime.GOARCH, nativePlatform}, w.values.expand(platform[1]))
	}
	w.follow(from, w.values.expand(s.base), w.d.stages[:index])
	for _, in := range s.instructions[1:] {
		if in.keyword == "ONBUILD" && fromFlag.MatchString(in.text) {
			w.complete = false
		}
		if in.keyword != "COPY" && in.keyword != "RUN" {
			continue
		}
		for _, m := range fromFlag.FindAllStringSubmatch(flagsOf(in.text), -1) {
			number, err := strconv.ParseUint(m[2], 10, 16)
			if err == nil {
				w.visit(int(number))
			} else {
				w.follow(baseUse{at: in, written: m[2]}, m[2], w.d.stages)
			}
		}
	}
}

// follow handles a name that is one of the stages, scratch or an image.
func (w *baseWalk) follow(use baseUse, name string, stages []stage) {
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
	if u.at.keyword == syntaxArg {
		args[syntaxArg] = image
		return
	}
	own := lines[u.at.first-1 : u.at.last]
	switch u.at.keyword {
	case syntaxKeyword:
		own[0] = syntaxKeyword + "=" + image
	case "FROM":
		words := strings.Fields(u.at.text)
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
