//go:build e2e

package zones

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// pullPath is one way in which a user's file makes a host pull a tag.
type pullPath struct {
	name string
	// file is a workflow or a service file. IMAGE stands for the tag, and LOGIN for the keys of the user's login.
	file, login string
	// private paths need a private engine.
	private bool
	// direct paths never use the mirror, and strict ones use only confirmed tags.
	direct, strict bool
	// untagged paths leave no tag. In an outage, they fail if the engine has the tag with another digest than the mirror.
	untagged bool
}

const registryAuth = "registry_auth: [hub],"

func stepWith(keys string) string { return "steps: [{ id: s, retry: [], LOGIN " + keys + " }]" }

const pullScript = `executor: process, run: "docker pull IMAGE; docker run --rm --network none IMAGE cat /version"`

var (
	stepPath    = pullPath{name: "step", login: registryAuth, file: stepWith(`image: "IMAGE", pull: always, network: none, run: cat /version`)}
	cachedPath  = pullPath{name: "step without `pull`", file: stepWith(`image: "IMAGE", network: none, run: cat /version`)}
	scriptPath  = pullPath{name: "script on a private engine", private: true, login: registryAuth, file: stepWith("docker: private, " + pullScript)}
	runPath     = pullPath{name: "`docker run`", private: true, file: stepWith(`docker: private, executor: process, run: "docker run --rm IMAGE cat /version"`)}
	classicPath = pullPath{name: "classic build", private: true, file: stepWith(`docker: private, executor: process,
  run: "echo FROM IMAGE | DOCKER_BUILDKIT=0 /usr/bin/docker build -t built -; docker run --rm built cat /version"`)}

	otherPaths = []pullPath{
		{name: "build", login: registryAuth, file: stepWith("build: .")},
		{name: "script on the host's engine", direct: true, login: registryAuth, file: stepWith("docker: host, " + pullScript)},
		{name: "service container", login: registryAuth, file: stepWith(`image: "` + localStepImage + `",
  services: { web: { image: "IMAGE", pull: always, command: [httpd, -f, -h, /] } }, run: "until wget -qO- http://web/version; do sleep 0.1; done"`)},
		{name: "reused result", login: registryAuth, file: stepWith(`image: "IMAGE", pull: always, skip_if_passed: true, sources: [Dockerfile],
  outputs: [got], run: "echo got=$(cat /version) >>$SLIPWAY_REPORT_DIR/outputs"`)},
		// Debian's client needs no plugin for BuildKit.
		{name: "build in a script", private: true, untagged: true, login: registryAuth, file: stepWith(`docker: private, executor: process,
  run: "DOCKER_BUILDKIT=1 /usr/bin/docker build --pull -o out .; cat out/version"`)},
		{name: "Actions job", private: true, login: "credentials: { username: team, password: " + hubPassword + " },", file: `on: workflow_dispatch
jobs:
  s: { runs-on: box, container: { LOGIN image: "IMAGE", options: --pull always }, steps: [{ run: cat /version, shell: sh }] }`},
		{name: "service instance", strict: true, login: registryAuth, file: `service: web
deploy: { LOGIN port: 80, command: [httpd, -f], stop: { grace: 1s } }`},
	}
)

// use takes a path, and returns what the user sees of it.
func (f *mirrorFleet) use(t *testing.T, p pullPath, image string, login bool) (output string, passed bool) {
	t.Helper()
	if !login {
		p.login = ""
	}
	file := strings.NewReplacer("IMAGE", image, "LOGIN", p.login).Replace(p.file)
	if strings.HasPrefix(file, "service:") {
		_, err := f.try(file, "deploy", "beta", "-f", "-", "--wait", "--image", image)
		if err != nil {
			return err.Error(), false
		}
		return f.must(t, "service", "exec", "beta", "--service", "web", "--", "cat", "/version"), true
	}
	noError(t, os.WriteFile(f.project+"/Dockerfile", []byte("FROM "+image+" AS base\nFROM scratch\nCOPY --from=base /version /\n"), 0o644))
	r := f.final(t, f.submitChange(t, file))
	log, _ := f.try("", "logs", r.GetId()) // a step that has not started has none
	return fmt.Sprintln(log, r.GetSteps()[0].GetOutputs()), r.GetState() == "passed"
}
