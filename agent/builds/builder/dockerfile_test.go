package builder

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

const twoStages = `# syntax=docker/dockerfile:1
ARG GO=1.26
from --platform=$BUILDPLATFORM golang:${GO} as Build
WORKDIR /src
RUN make
RUN apt-get update && \
    # a comment

    apt-get install "$PKG"
RUN <<EOF
FROM not-an-instruction
EOF
ENV A=b
RUN make
FROM build
RUN echo $((1 <<2))
COPY --from=build /a /b
`

func TestLocate(t *testing.T) {
	t.Parallel()
	for _, text := range []string{twoStages, "\ufeff" + strings.ReplaceAll(twoStages, "\n", "\r\n")} {
		d := parseDockerfile(text)
		for name, want := range map[string]int{
			"[build 1/6] FROM docker.io/library/golang:1.26@sha256:00": 3,
			"[build 3/6] RUN make":                                        5,
			"[build 6/6] RUN make":                                        14,
			"[linux/amd64->arm64 build  9/12] RUN make":                   5,
			"[build 9/6] RUN apt-get update &&     apt-get install \"a\"": 6,
			"[build 5/6] RUN <<EOF (FROM not-an-instruction)":             10,
			"[stage-1 1/2] RUN echo $((1 <<2))":                           16,
			"[stage-1 2/2] COPY --from=build /a /b":                       17,
			"[other 1/2] RUN make":                                        0,
		} {
			s, ok := (&vertex{name: name}).step()
			got := 0
			if in := d.locate(s); in != nil {
				got = in.First
			}
			if !ok || got != want {
				t.Errorf("%s: line %d, want %d", name, got, want)
			}
		}
		uses, _ := d.baseUses("", map[string]string{"GO": "1.27"})
		if len(uses) != 2 || uses[0].name != "docker.io/docker/dockerfile:1" || uses[1].name != "docker.io/library/golang:1.27" {
			t.Errorf("the bases are %+v", uses)
		}
	}
}

func TestWithRegistry(t *testing.T) {
	t.Parallel()
	// IMAGE selects an image, and TEXT does not.
	const text = "# escape=`\n" + "ARG HOST=IMAGE\nARG BASE=$HOST/t/a\nARG OTHER=TEXT/t/a\nFROM ${BASE}\nFROM `\n  IMAGE/t/b:1 AS b\n" +
		"ENV A=TEXT/t/a\nRUN tool --from=TEXT/t/a\nCOPY --from=IMAGE/t/c /a /b\nRUN --mount=type=bind,from=IMAGE/t/d,target=/d x\n"
	d := parseDockerfile(strings.NewReplacer("IMAGE", ci.RegistryHost, "TEXT", ci.RegistryHost).Replace(text))
	got := strings.Join(d.withRegistry("127.0.0.1:1"), "\n")
	if want := strings.NewReplacer("IMAGE", "127.0.0.1:1", "TEXT", ci.RegistryHost).Replace(text); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func FuzzDockerfile(f *testing.F) {
	f.Add(twoStages, "[build 3/6] RUN make")
	f.Add("FROM\nRUN <<\n\\", "[1/1] FROM ")
	f.Fuzz(func(t *testing.T, text, name string) {
		d := parseDockerfile(text)
		if got := strings.Join(d.withRegistry("r"), "\n"); !strings.Contains(strings.ToLower(text), ci.RegistryHost) &&
			got != strings.TrimPrefix(text, "\ufeff") {
			t.Errorf("the text became %q", got)
		}
		uses, _ := d.baseUses("", nil)
		for _, use := range uses {
			use.replaceIn(d.Lines, nil, "image")
		}
		for _, c := range d.stageCaches("", func(name string) bool { return name == "src" }) {
			if c.last.Last > len(d.Lines) {
				t.Errorf("%+v is outside the file", c)
			}
		}
		if s, ok := (&vertex{name: name}).step(); ok {
			if in := d.locate(s); in != nil && (in.First < 1 || in.Last > len(d.Lines)) {
				t.Errorf("%+v is outside the file", in)
			}
		}
	})
}
