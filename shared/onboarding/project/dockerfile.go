package project

import (
	"encoding/json"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/builds/dockerfile"
	"github.com/slipway-ci/slipway/shared/ci"
)

// image is what a Dockerfile's final stage declares, with what it inherits from earlier stages.
type image struct {
	base        string // the external image that it descends from
	ports       []int  // TCP, in the order of EXPOSE
	volumes     []string
	healthcheck bool
	entrypoint  bool
	command     string // the words of CMD
	workdir     string
	copies      []copied
	args, env   map[string]string
}

// copied is a path of the build context, with its place in the image.
type copied struct{ from, to string }

// maxValue bounds a variable, which could otherwise double in size with each line.
const maxValue = 4 << 10

// maxVolumes bounds the work for a Dockerfile. It is far above what a service can have.
const maxVolumes = 100

var word = regexp.MustCompile(`(?:"(?:\\.|[^"\\])*"|'[^']*'|\\.|[^\s"'\\])+`)

// parseDockerfile never fails: the build reports a Dockerfile's errors.
func parseDockerfile(text string, build ci.Build) image {
	global := &image{args: map[string]string{}, env: map[string]string{}}
	file := dockerfile.Parse(text)
	global.apply(file.Globals, global, build.Args)
	stage := global
	stages := map[string]*image{}
	for _, s := range file.Stages {
		stage = &image{base: global.expand(s.Base), args: map[string]string{}, env: map[string]string{}}
		parent := stages[strings.ToLower(stage.base)]
		if parent != nil {
			*stage = *parent
			stage.ports, stage.args, stage.env = slices.Clone(parent.ports), maps.Clone(parent.args), maps.Clone(parent.env)
		}
		stage.apply(s.Instructions, global, build.Args)
		if s.Name != "" && strings.EqualFold(s.Name, build.Target) {
			break
		}
		if s.Name != "" {
			stages[s.Name] = stage
		}
	}
	return *stage
}

func (i *image) apply(instructions []dockerfile.Instruction, global *image, given map[string]string) {
	for _, in := range instructions {
		args := word.FindAllString(in.Text, -1)
		if len(args) == 0 {
			continue
		}
		switch in.Keyword {
		case "ARG":
			for _, arg := range args {
				name, value, hasDefault := strings.Cut(arg, "=")
				if given[name] != "" {
					i.args[name] = given[name]
				} else if hasDefault {
					i.args[name] = i.expand(value)
				} else if value, ok := global.args[name]; ok {
					i.args[name] = value
				}
			}
		case "CMD":
			i.command = strings.Join(words(in.Text), " ")
		case "WORKDIR":
			i.workdir = i.resolve(args[0])
		case "COPY", "ADD":
			sources, to := copyPaths(in)
			for _, from := range sources {
				i.copies = append(slices.Clip(i.copies), copied{from, i.resolve(to)})
			}
		case "ENV":
			i.setEnv(args)
		case "EXPOSE":
			for _, spec := range strings.Fields(i.expand(strings.Join(args, " "))) {
				if port := tcpPort(spec); port != 0 && !slices.Contains(i.ports, port) {
					i.ports = append(i.ports, port)
				}
			}
		case "VOLUME":
			i.addVolumes(in.Text, args)
		case "HEALTHCHECK":
			i.healthcheck = !strings.EqualFold(args[0], "none")
		case "ENTRYPOINT":
			i.entrypoint = strings.Trim(strings.Join(args, ""), `[]"`) != ""
		}
	}
}

// addVolumes handles `VOLUME ["DIR", ...]` and `VOLUME DIR ...`. The engine resolves a relative path from the root.
func (i *image) addVolumes(text string, args []string) {
	var dirs []string
	err := json.Unmarshal([]byte(text), &dirs)
	if err != nil {
		dirs = args
	}
	for _, dir := range dirs {
		dir = path.Join("/", i.expand(dir))
		if !slices.Contains(i.volumes, dir) && len(i.volumes) < maxVolumes {
			i.volumes = append(slices.Clip(i.volumes), dir)
		}
	}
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
	text, _ = dockerfile.Expand(text[:min(len(text), maxValue)], lookup)
	return text[:min(len(text), maxValue)]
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

func (i *image) resolve(name string) string {
	name = i.expand(name)
	if path.IsAbs(name) {
		return path.Clean(name)
	}
	return path.Join("/", i.workdir, name)
}

// copyPaths returns the paths of the build context that an instruction copies, and their destination.
func copyPaths(in dockerfile.Instruction) (sources []string, to string) {
	copies := in.Keyword == "COPY" || in.Keyword == "ADD"
	if !copies || strings.Contains(in.Text, "--from=") || in.HasHeredoc() {
		return nil, ""
	}
	paths := slices.DeleteFunc(words(in.Text), func(word string) bool { return strings.HasPrefix(word, "--") })
	if len(paths) < 2 {
		return nil, ""
	}
	for _, name := range paths[:len(paths)-1] {
		sources = append(sources, path.Join(".", name))
	}
	return sources, paths[len(paths)-1]
}
