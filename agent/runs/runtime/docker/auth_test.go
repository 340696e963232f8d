package docker

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestLoginFor(t *testing.T) {
	dir := t.TempDir()
	for name, content := range map[string]string{
		"config.json": `{
			"auths": {"plain.example:5000": {"auth": "dXNlcjpzZWNyZXQ="}, "https://index.docker.io/v1/": {"auth": "aHViOng="}, "both.example": {"auth": "dXNlcjpzZWNyZXQ="}},
			"credHelpers": {"ecr.example": "test", "broken.example": "absent", "both.example": "absent"}}`,
		"docker-credential-test": "#!/bin/sh\nread -r host\necho '{\"Username\":\"AWS\",\"Secret\":\"token\"}'\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("DOCKER_CONFIG", dir)
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	own := []ci.RegistryLogin{{Registry: "own.example", Username: "tenant", Password: "p"}}
	for domain, want := range map[string]string{
		"plain.example:5000": "user", "docker.io": "hub", "ecr.example": "AWS", "both.example": "user",
		"own.example": "tenant", "broken.example": "", "other.example": "",
	} {
		got := loginFor(t.Context(), runtime.Spec{Registries: own}, domain)
		if got.user != want || (got.encoded != "") != (want != "") || strings.Contains(got.problem, "absent") != (domain == "broken.example") {
			t.Errorf("%s: %+v, want the user %q", domain, got, want)
		}
		got = loginFor(t.Context(), runtime.Spec{Registries: own, Restricted: true}, domain)
		if (got.encoded != "") != (want == "tenant") {
			t.Errorf("%s, restricted: %+v", domain, got)
		}
	}
}
