package project

import (
	"maps"
	"regexp"
	"slices"
	"testing"
	"testing/fstest"
)

func TestDependencyLayerHasOnlyManifests(t *testing.T) {
	files := fstest.MapFS{
		".dockerignore": {Data: []byte("examples\n")}, "gradle.properties": {Data: []byte("repoPassword=x")},
		"pom.xml": {}, "api/pom.xml": {}, "examples/pom.xml": {}, "api/src/Main.java": {},
		"Cargo.toml": {}, "Cargo.lock": {}, "src/main.rs": {}, "vendor/a/Cargo.toml": {},
		"build.gradle": {}, "gradle/libs.versions.toml": {},
	}
	s := source{fsys: files, files: slices.Sorted(maps.Keys(files))}
	for name, c := range map[string]struct {
		layer dependencyLayer
		want  []string
	}{
		"Maven":  {mavenDependencies, []string{"COPY api/pom.xml /manifests/api/", "COPY pom.xml /manifests/"}},
		"Cargo":  {cargoDependencies, []string{"COPY Cargo.lock Cargo.toml /manifests/"}},
		"Gradle": {gradleDependencies("gradle", false), []string{"COPY build.gradle /manifests/", "COPY gradle/libs.versions.toml /manifests/gradle/"}},
	} {
		got := regexp.MustCompile(`COPY.*`).FindAllString(c.layer.instructions(s), -1)
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestStarterChecksOutWhatTheProjectNeeds(t *testing.T) {
	for name, c := range map[string]struct {
		file, text string
		want       []string
	}{
		"version from tags": {"pyproject.toml", "[tool.setuptools_scm]", nil},
		"submodules":        {".gitmodules", "", []string{"depth: 1", "submodules: true"}},
		"large files":       {".gitattributes", "*.bin filter=lfs", []string{"depth: 1"}},
	} {
		p := Inspect(fstest.MapFS{c.file: {Data: []byte(c.text)}}, []string{c.file}, nil, Options{})
		got := p.Checkout(&Starter{Dir: "."})
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
