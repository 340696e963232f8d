package spec

import (
	"cmp"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// This file warns of scripts that can start an image which an engine has kept from another commit.

const codeStaleImage = "stale_image"

// composeValueFlags are the flags with a separate value of Compose, and of its commands build and run.
var composeValueFlags = words(`-f --file -p --project-name --project-directory --profile --env-file --ansi --progress --parallel --log-level
	--build-arg --builder -m --memory --ssh --entrypoint -e --env --env-from-file -l --label --name --publish --pull -u --user -v --volume -w --workdir`)

// imageCommands provide the images that a later command of the script uses.
var imageCommands = commandLines(`docker build, docker bake, docker tag, docker load, docker pull`)

// composeCall is a call of Docker Compose. Its command is empty for any other call.
type composeCall struct {
	command  string
	services []string
	flags    []string // without their values, and without the arguments of a container
}

func parseCompose(c call) (parsed composeCall) {
	args := c.args
	switch {
	case c.name == "docker" && len(args) > 0 && args[0] == "compose":
		args = args[1:]
	case c.name != "docker-compose":
		return parsed
	}
	for i := 0; i < len(args); i++ {
		arg := args[i]
		switch {
		case strings.HasPrefix(arg, "-"):
			parsed.flags = append(parsed.flags, arg)
			if slices.Contains(composeValueFlags, arg) {
				i++
			}
		case parsed.command == "":
			parsed.command = arg
		case parsed.command == "run":
			parsed.services = []string{arg}
			return parsed
		default:
			parsed.services = append(parsed.services, arg)
		}
	}
	return parsed
}

func (c composeCall) starts() bool {
	return c.command == "up" || c.command == "run" || c.command == "create"
}

// choosesImages reports whether the call builds, or its author has declined to.
func (c composeCall) choosesImages() bool {
	return c.command == "build" || slices.Contains(c.flags, "--build") || slices.Contains(c.flags, "--no-build")
}

// lintStaleImages examines the script of step i up to the first command that provides all images.
func (p *parser) lintStaleImages(i int, sc *script) {
	s := &p.w.Steps[i]
	if !s.Docker.Reaches() && s.Docker != ci.DockerPrivate {
		return
	}
	var built []string // services
	for _, c := range sc.calls {
		compose := parseCompose(c)
		switch {
		case compose.command == "" && c.match(imageCommands) != "":
			return
		case compose.command == "":
			p.lintEarlierImage(i, c)
		case compose.command == "build" && len(compose.services) > 0:
			built = append(built, compose.services...)
		case compose.choosesImages():
			return
		case compose.starts():
			// After a build of some services, `up` usually adds only published images.
			isBuilt := func(service string) bool { return slices.Contains(built, service) }
			covered := len(built) > 0 && (compose.command != "run" || slices.ContainsFunc(compose.services, isBuilt))
			if !covered && p.keepsComposeImages(i, c) {
				p.warnAt(c.at, codeStaleImage, "pass --build, or run Compose's build first",
					"Compose does not build a service whose image exists, so %s can start the image of another commit", compose.command)
				return
			}
		}
	}
}

// keepsComposeImages reports whether a call of Compose can find the images of other runs. An agent hides them only
// in a private engine, and only by a label that Compose 1, the classic builder and `docker build` omit.
func (p *parser) keepsComposeImages(i int, c call) bool {
	s := &p.w.Steps[i]
	classic := cmp.Or(s.Env["DOCKER_BUILDKIT"], p.w.Env["DOCKER_BUILDKIT"]) == "0" || strings.Contains(s.Commands(), "DOCKER_BUILDKIT=0")
	if s.Docker.Reaches() || classic || c.name == "docker-compose" {
		return true
	}
	return slices.ContainsFunc(p.imageBuilds, func(b imageBuild) bool { return p.order.waitsFor(i, b.step) })
}

// lintEarlierImage warns of a call that uses what an earlier step has built, possibly on another host.
func (p *parser) lintEarlierImage(i int, c call) {
	if c.name != "docker" || !c.has("run", "create", "push", "save") || c.has("--pull") {
		return
	}
	for _, b := range p.imageBuilds {
		if slices.Contains(c.args, b.name) && p.order.waitsFor(i, b.step) {
			p.warnAt(c.at, codeStaleImage, "build it in this step, or push it to $SLIPWAY_REGISTRY with the commit in its tag",
				"the step %s can run on another host, and %s is then missing or the image of another commit", cmp.Or(p.w.Steps[b.step].Group(), p.w.Steps[b.step].ID), b.name)
			return
		}
	}
}
