package builder

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/builds/buildjob"
	"github.com/slipway-ci/slipway/shared/ci"
)

func writeFiles(t testing.TB, dir string, files map[string]string) {
	t.Helper()
	for name, text := range files {
		file := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
}

func TestOpenSource(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	writeFiles(t, root, map[string]string{
		"work/Dockerfile": "FROM a", "work/lower/dockerfile": "FROM a", "work/empty/x": "", "work/huge": strings.Repeat("#", maxDockerfile+1),
		"workshop/Dockerfile": "FROM a",
	})
	if err := errors.Join(os.Symlink("../workshop", root+"/work/out"), os.Symlink("../Dockerfile", root+"/work/lower/link")); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.Mkdir(root+"/work/linked", 0o755), os.Symlink("../../gone", root+"/work/linked/Dockerfile")); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ context, dockerfile, want string }{
		{".", "", "Dockerfile"},
		{"lower", "", "lower/dockerfile"},
		{"lower", "link", "lower/link"},
		{"empty", "../Dockerfile", "Dockerfile"},
		{"empty", "", "cannot read empty/Dockerfile: it does not exist"},
		{"linked", "", "cannot read linked/Dockerfile: linked/Dockerfile is a symbolic link to ../../gone, which is not in"},
		{"linked/Dockerfile/a", "", "cannot use the build context linked/Dockerfile/a: linked/Dockerfile is a symbolic link"},
		{"absent/a", "", "cannot use the build context absent/a: it does not exist"},
		{"absent", "", "cannot use the build context absent: it does not exist"},
		{"Dockerfile", "", "cannot use the build context Dockerfile: it is not a directory"},
		{"../workshop", "", "cannot use the build context ../workshop: it is outside"},
		{"out", "", "cannot use the build context out: it is outside"},
		{".", "out/Dockerfile", "cannot read out/Dockerfile: it is outside"},
		{".", "empty", "cannot read empty: it is not a regular file"},
		{".", "huge", "cannot read huge: it is larger than 1 MiB"},
	} {
		s, err := openSource(&buildjob.Job{Workspace: root + "/work", Build: ci.Build{Context: c.context, Dockerfile: c.dockerfile}})
		if err == nil && s.path != c.want || err != nil && !strings.HasPrefix(err.Error(), c.want) {
			t.Errorf("%+v: %+v, %v", c, s, err)
		}
	}
}

func TestReadableTags(t *testing.T) {
	t.Parallel()
	for trust, want := range map[ci.Trust][]string{
		ci.TrustProtected: {"r:cache-protected", "r:cache-protected-deps"},
		ci.TrustMember:    {"r:cache-member", "r:cache-member-deps", "r:cache-protected", "r:cache-protected-deps"},
		ci.TrustUntrusted: {},
	} {
		var got []string
		for _, c := range readableTags(trust, "amd64", []stageCache{{name: "deps"}}) {
			got = append(got, "r:"+c.tag)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", trust, got, want)
		}
	}
}

func TestStageCaches(t *testing.T) {
	t.Parallel()
	// The result lists each cache's name and last line.
	for text, want := range map[string]string{
		"FROM a AS Go; COPY go.mod .; RUN get; COPY --link . .; RUN build; COPY src x; RUN x":  "go:3",
		`FROM a; COPY .mvn x; RUN get; COPY ["src", "x"]; RUN build`:                           "0:3",
		"FROM a AS deps; RUN apk; COPY lock .; RUN get; ENV A=b; FROM a; COPY --from=deps . .": "deps:4",
		"FROM a; COPY . .; RUN build; FROM a AS files":                                         "",
		"FROM a; RUN apk; RUN --mount=id=t,type=secret get; RUN x; FROM a; RUN x":              "0:2",
		"FROM a; RUN x; FROM a AS target; RUN x; FROM a; RUN x":                                "0:2",
	} {
		var got []string
		d := parseDockerfile(strings.ReplaceAll(text+"; FROM a; RUN last", "; ", "\n"))
		for _, c := range d.stageCaches("target", func(name string) bool { return name == "src" || name == ".mvn" }) {
			got = append(got, fmt.Sprint(c.name, ":", c.last.Last))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got %v, want %s", text, got, want)
		}
	}
}
