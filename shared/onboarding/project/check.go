package project

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/builds/dockerfile"
)

var (
	developmentStage = regexp.MustCompile(`^(dev|develop|development|debug|test|tests)([-_]|$)`)
	predefinedArg    = regexp.MustCompile(`(?i)^(BUILDKIT_|SLIPWAY_|SOURCE_DATE_EPOCH$|(HTTPS?|FTP|ALL|NO)_PROXY$)`)
	lockFile         = regexp.MustCompile(`^[\w.-]+(\.lock|-lock\.(json|yaml))$`)
)

// checkDockerfile warns of build settings without an effect, and of an image for development.
func (p *Project) checkDockerfile(text string) {
	s := p.source
	name := cmp.Or(p.Dockerfile, "the generated Dockerfile")
	warn := func(format string, args ...any) { p.Warnings = append(p.Warnings, fmt.Sprintf(format, args...)) }
	file := dockerfile.Parse(text)
	if len(file.Stages) == 0 {
		return
	}
	var declared, stages []string
	instructions := file.Globals
	for _, stage := range file.Stages {
		instructions = append(instructions, stage.Instructions...)
		stages = append(stages, stage.Name)
	}
	for _, in := range instructions {
		if in.Keyword == "ARG" {
			declared = append(declared, words(strings.ReplaceAll(in.Text, "=", " ="))...)
		}
	}
	for _, arg := range slices.Sorted(maps.Keys(s.build.Args)) {
		if !slices.Contains(declared, arg) && !predefinedArg.MatchString(arg) {
			warn("build.args sets %s, which has no effect: %s has no `ARG %[1]s`", arg, name)
		}
	}
	for _, secret := range s.build.Secrets {
		if !strings.Contains(text, secret) {
			warn("build.secrets lists %s, which has no effect: %s has no `RUN --mount=type=secret,id=%[1]s`", secret, name)
		}
	}
	last := len(stages) - 1
	if s.build.Target == "" && last > 0 && developmentStage.MatchString(stages[last]) {
		warn("the last stage of %s, %s, seems to be for development; `build: { target: STAGE }` in the service file selects one of: %s",
			name, stages[last], strings.Join(stages[:last], " "))
	}
	if server := s.development(cmp.Or(s.web, p.image.command)); server != "" {
		warn("the project's own command starts a development server (`%s`), which is slow, can expose the source "+
			"and may reject the service's host name", server)
	}
}

// MissingLockFile returns a lock file that the Dockerfile copies and the build does not receive, or "".
// A template's Dockerfile has this fault after a change of the package manager.
func (p *Project) MissingLockFile() string {
	for _, c := range p.image.copies {
		if lockFile.MatchString(c.from) && !p.source.has(c.from) {
			return c.from
		}
	}
	return ""
}

// ListensBeforeBoot reports whether the service's server can open its port before it has loaded the application.
func (p *Project) ListensBeforeBoot() bool {
	return mentions(cmp.Or(p.source.web, p.image.command), "gunicorn", "puma", "unicorn")
}

// Port returns the port that the project's files suggest, or 0.
func (p *Project) Port() int {
	port, _ := p.port(nil)
	return cmp.Or(commandPort(p.source.web), port)
}

// HasHealthcheck reports whether the Dockerfile has a HEALTHCHECK.
func (p *Project) HasHealthcheck() bool { return p.image.healthcheck }

// HasEntrypoint reports whether the Dockerfile has an ENTRYPOINT.
func (p *Project) HasEntrypoint() bool { return p.image.entrypoint }

// Copies reports whether the Dockerfile puts a path of the build context at a path of the image.
func (p *Project) Copies(from, to string) bool {
	return slices.ContainsFunc(p.image.copies, func(c copied) bool {
		if matches, _ := path.Match(c.from, from); matches {
			return c.to == to || path.Join(c.to, path.Base(from)) == to
		}
		rest, below := strings.CutPrefix(from, strings.TrimPrefix(c.from+"/", "./"))
		return below && path.Join(c.to, rest) == to
	})
}

// BuildsFrom reports whether a stage that the build's target needs copies a directory of the build context, or source files in it.
func (p *Project) BuildsFrom(dir string) bool {
	for _, stage := range neededStages(dockerfile.Parse(p.source.read(p.Dockerfile)).Stages, p.source.build.Target) {
		for _, in := range stage.Instructions {
			sources, _ := copyPaths(in)
			for _, from := range sources {
				if from == "." || from == dir || (dir == "." && p.source.hasDir(from)) {
					return true
				}
			}
		}
	}
	return false
}

var stageReference = regexp.MustCompile(`(?:--|[,=])from="?([^\s,"]+)`)

// neededStages returns the target, which is the last stage by default, and the stages that it starts or copies from.
func neededStages(stages []dockerfile.Stage, target string) []dockerfile.Stage {
	var needed []dockerfile.Stage
	wanted := []string{cmp.Or(target, strconv.Itoa(len(stages)-1))}
	for i, stage := range slices.Backward(stages) {
		names := func(reference string) bool { // a variable can name any earlier stage
			return strings.EqualFold(reference, stage.Name) || reference == strconv.Itoa(i) || strings.Contains(reference, "$")
		}
		if !slices.ContainsFunc(wanted, names) {
			continue
		}
		needed = append(needed, stage)
		wanted = append(wanted, stage.Base)
		for _, in := range stage.Instructions {
			for _, m := range stageReference.FindAllStringSubmatch(in.Text, -1) {
				wanted = append(wanted, m[1])
			}
		}
	}
	return needed
}
