package spec

import (
	"reflect"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestBuildStep(t *testing.T) {
	t.Parallel()
	w, problems := parseStepServices(`
secrets: [unrelated]
registry_auth: [ghcr]
services: ["redis:8"]
defaults: { executor: process, docker: host, network: none, queue: big, completion: report }
steps:
  - { id: web._ui, build: ./web/ }
  - id: api
    matrix: { os: [alpine] }
    build:
      name: shop/api-${{ matrix.os }}
      context: api
      dockerfile: ../docker/${{ matrix.os }}.Dockerfile
      target: app
      args: ["A=b=c d", "SHA=${{ run.sha }}"]
      secrets: [npm-token, npm.token]
      push: ghcr.io/acme/api:${{ ref.name }}
  - { image: "${{ steps['web._ui'].outputs.ref }}", run: x }
`)
	if w == nil {
		t.Fatal(problems)
	}
	if got, want := w.Steps[0].Build, (&ci.Build{Name: "web-ui", Context: "web"}); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	s := w.Steps[1]
	want := &ci.Build{
		Name: "shop/api-alpine", Context: "api", Dockerfile: "../docker/alpine.Dockerfile", Target: "app",
		Args: map[string]string{"A": "b=c d", "SHA": "${{ run.sha }}"}, Secrets: []string{"npm-token", "npm.token"},
		Push: []string{"ghcr.io/acme/api:${{ ref.name }}"},
	}
	if !reflect.DeepEqual(s.Build, want) {
		t.Errorf("got %+v, want %+v", s.Build, want)
	}
	secrets := []ci.SecretRef{
		{Name: "npm-token", Env: ci.BuildSecretEnv(0), File: true}, {Name: "npm.token", Env: ci.BuildSecretEnv(1), File: true},
	}
	if !reflect.DeepEqual(s.Secrets, secrets) || !reflect.DeepEqual(s.RegistryAuth, []string{"ghcr"}) || s.Queue != "big" {
		t.Errorf("the step lacks its credentials or queue: %+v", s)
	}
	if s.Executor != ci.ExecutorDocker || s.Docker != ci.DockerNone || s.Network != ci.NetworkBridge || s.Services != nil ||
		s.Completion != ci.CompletionAuto {
		t.Errorf("the step inherited defaults that do not apply: %+v", s)
	}
}

func TestBuildStepErrors(t *testing.T) {
	t.Parallel()
	for keys, want := range map[string]string{
		`build: `:                            "build has no value",
		`build: true`:                        "must be a directory",
		`build: [a]`:                         "must be a mapping",
		`build: ../x`:                        "cannot contain ..",
		`build: /src`:                        "must be relative",
		`build: "https://example.com/a.git"`: "cannot be a URL",
		`build: "${{ ref.name }}"`:           "chosen by the user who pushes",
		`build: { file: a }`:                 "did you mean dockerfile?",
		`build: { context: a, dockerfile: ../../D }`:     "inside the workspace",
		`build: { name: "Web:1" }`:                       "cannot be called Web:1",
		`build: { name: "${{ run.sha }}" }`:              "not templated",
		`build: { target: "a b" }`:                       "not the name of a build stage",
		`build: { args: [A] }`:                           "NAME=VALUE",
		`build: { args: { A: "${{ params.x }}" } }`:      "A: ",
		`build: { secrets: [a, a] }`:                     "a twice",
		`build: { push: true }`:                          "always goes to the cluster's registry",
		`build: { push: ["ghcr.io/A"] }`:                 "lowercase",
		`build: ., run: x`:                               "cannot have run",
		`build: ., env: { A: b }`:                        "use build.args",
		`build: ., secrets: [a]`:                         "use build.secrets",
		`build: ., checkout: false`:                      "nothing to build",
		`build: ., deploy: beta`:                         "cannot have build",
		`id: a-b, build: . }, { id: a.b, build: .`:       "would both be",
		`build: { push: "a@sha256:` + zeroDigest + `" }`: "cannot push to a digest",
	} {
		if w, problems := parseStepServices("steps: [{ " + keys + " }]"); w != nil || !strings.Contains(problems, want) {
			t.Errorf("%s: want %q, got %s", keys, want, problems)
		}
	}
}

const zeroDigest = "0000000000000000000000000000000000000000000000000000000000000000"
