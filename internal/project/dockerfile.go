package project

import (
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// image is what a Dockerfile's final stage declares, with what it inherits from earlier stages.
type image struct {
	base        string // the external image that it descends from
	ports       []int  // TCP, in the order of EXPOSE
	healthcheck bool
	entrypoint  bool
	args, env   map[string]string
}

// maxValue bounds a variable, which could otherwise double in size with each line.
const maxValue = 4 << 10

var (
	directive = regexp.MustCompile(`^#\s*(\w+)\s*=\s*(\S+)\s*$`)
	heredoc   = regexp.MustCompile(`(?:^|\s)\d*<<-?["']?([A-Za-z_][\w.-]*)`)
	variable  = regexp.MustCompile(`\$(?:(\w+)|\{(\w+)(?::?([-+?])([^}]*))?\})`)
	word      = regexp.MustCompile(`(?:"(?:\\.|[^"\\])*"|'[^']*'|\\.|[^\s"'\\])+`)
	unquote   = strings.NewReplacer(`"`, "", `'`, "")
)

// instructions splits a Dockerfile into logical lines, without comments and here-documents.
func instructions(text string) (all []string) {
	rest, escape := strings.Split(text, "\n"), `\`
	for ; len(rest) > 0 && directive.MatchString(rest[0]); rest = rest[1:] {
		if m := directive.FindStringSubmatch(rest[0]); strings.EqualFold(m[1], "escape") {
			escape = m[2]
		}
	}
	var current strings.Builder
	for len(rest) > 0 {
		line := strings.TrimRight(rest[0], " \t\r")
		rest = rest[1:]
		if line == "" || strings.HasPrefix(strings.TrimSpace(line), "#") {
			continue
		}
		line, continued := strings.CutSuffix(line, escape)
		current.WriteString(line)
		if continued {
			continue
		}
		all = append(all, current.String())
		for _, m := range heredoc.FindAllStringSubmatch(current.String(), -1) {
			// Without a terminator, the << was part of a command.
			rest = rest[1+slices.IndexFunc(rest, func(l string) bool { return strings.TrimSpace(l) == m[1] }):]
		}
		current.Reset()
	}
	return append(all, current.String())
}

// parseDockerfile never fails: the build reports a Dockerfile's errors.
func parseDockerfile(text string) image {
	global := &image{args: map[string]string{}, env: map[string]string{}}
	stage, stages := global, map[string]*image{}
	for _, line := range instructions(text) {
		words := word.FindAllString(line, -1)
		if len(words) < 2 {
			continue
		}
		switch args := words[1:]; strings.ToUpper(words[0]) {
		case "FROM":
			stage = startStage(global, stages, args)
		case "ARG":
			for _, arg := range args {
				if name, value, ok := strings.Cut(arg, "="); ok {
					stage.args[name] = stage.expand(value)
				} else if value, ok := global.args[name]; ok {
					stage.args[name] = value
				}
			}
		case "ENV":
			stage.setEnv(args)
		case "EXPOSE":
			for _, spec := range strings.Fields(stage.expand(strings.Join(args, " "))) {
				if port := tcpPort(spec); port != 0 && !slices.Contains(stage.ports, port) {
					stage.ports = append(stage.ports, port)
				}
			}
		case "HEALTHCHECK":
			stage.healthcheck = !strings.EqualFold(args[0], "none")
		case "ENTRYPOINT":
			stage.entrypoint = strings.Trim(strings.Join(args, ""), `[]"`) != ""
		}
	}
	return *stage
}

func startStage(global *image, stages map[string]*image, args []string) *image {
	args = slices.DeleteFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "--") })
	stage := &image{args: map[string]string{}, env: map[string]string{}}
	if len(args) == 0 {
		return stage
	}
	stage.base = global.expand(args[0])
	if parent := stages[strings.ToLower(stage.base)]; parent != nil {
		*stage = *parent
		stage.ports, stage.args, stage.env = slices.Clone(parent.ports), maps.Clone(parent.args), maps.Clone(parent.env)
	}
	if len(args) == 3 {
		stages[strings.ToLower(args[2])] = stage
	}
	return stage
}

// setEnv handles `ENV NAME=VALUE ...`, whose values see the variables from before the line, and `ENV NAME VALUE`.
func (i *image) setEnv(args []string) {
	if !strings.Contains(args[0], "=") {
		args = []string{args[0] + "=" + strings.Join(args[1:], " ")}
	}
	set := map[string]string{}
	for _, arg := range args {
		name, value, _ := strings.Cut(arg, "=")
		set[name] = i.expand(value)
	}
	maps.Copy(i.env, set)
}

func (i *image) expand(text string) string {
	lookup := func(name string) string {
		if value, ok := i.env[name]; ok {
			return value
		}
		return i.args[name]
	}
	text = variable.ReplaceAllStringFunc(text[:min(len(text), maxValue)], func(use string) string {
		m := variable.FindStringSubmatch(use)
		value := lookup(m[1] + m[2])
		if m[3] == "-" && value == "" || m[3] == "+" && value != "" {
			return i.expand(m[4])
		}
		return value
	})
	return unquote.Replace(text[:min(len(text), maxValue)])
}

// tcpPort returns the port of 80, 80/tcp or 8080:80, and the first one of 80-90. It returns 0 for anything else.
func tcpPort(spec string) int {
	spec, protocol, _ := strings.Cut(spec, "/")
	spec, _, _ = strings.Cut(spec[strings.LastIndex(spec, ":")+1:], "-")
	port, err := strconv.ParseUint(spec, 10, 16)
	if err != nil || protocol != "" && !strings.EqualFold(protocol, "tcp") {
		return 0
	}
	return int(port)
}
