package builder

import (
	"slices"
	"strings"
	"testing"
)

func sourceOfText(text string) *source {
	d := parseDockerfile(text)
	return &source{dockerfile: d, lines: slices.Clone(d.Lines)}
}

func TestCAReachesEachRun(t *testing.T) {
	s := sourceOfText("FROM a \\\n AS b\n  run [\"x\"]\nRUN <<END\nRUN text\nEND\nFROM c\nWRONG\n")
	s.addCA()
	text := string(s.definition()[definitionName])
	stages := parseDockerfile(text).Stages
	if strings.Count(text, caMounts()) != 2 || stages[0].Instructions[1].Keyword != "ARG" || len(stages[1].Instructions) != 2 {
		t.Error(text)
	}
	got := s.withUserLine("dockerfile parse error line 9: unknown instruction")
	if !strings.Contains(got, "line 8:") {
		t.Error(got)
	}
}

func TestDeclaredProxyHasNoPassword(t *testing.T) {
	const public = "http://p:1"
	s := sourceOfText("FROM a\nARG http_proxy\n")
	s.args = map[string]string{"http_proxy": public, "HTTP_PROXY": public, "https_proxy": public, "HTTPS_PROXY": "http://own"}
	declared := s.addProxyLogin("http://u:pw@p:1")
	for name, value := range s.args {
		if strings.Contains(value, "pw") != (name == "https_proxy") {
			t.Errorf("%s=%s", name, value)
		}
	}
	if !slices.Equal(declared, []string{"http_proxy"}) {
		t.Errorf("warned of %v", declared)
	}
}

func TestMountingFrontends(t *testing.T) {
	for name, want := range map[string]bool{
		"docker/dockerfile:1": true, "docker.io/docker/dockerfile:1.10-labs": true, "docker/dockerfile": true,
		"docker/dockerfile:1.1": false, "example/other:1": false,
	} {
		if mountingFrontend.MatchString(name) != want {
			t.Errorf("%s: want %t", name, want)
		}
	}
}
