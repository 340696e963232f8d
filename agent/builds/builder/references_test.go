package builder

import (
	"runtime"
	"strings"
	"testing"
)

func TestBaseUses(t *testing.T) {
	t.Parallel()
	// In want, each base is replaced by its name in brackets, with ! for another platform. Semicolons end lines.
	for _, c := range []struct {
		name, text, target, want string
		args                     map[string]string
		incomplete               bool
	}{
		{
			name: "every kind",
			text: "#syntax = s:1;FROM a AS x;COPY --from=b / /;RUN --mount=from=c --mount=type=bind,from=c,rw tool --from=c",
			want: "# syntax=[s:1];FROM [a] AS x;COPY --from=[b] / /;RUN --mount=from=[c] --mount=type=bind,from=[c],rw tool --from=c",
		},
		{
			name: "stages",
			text: "FROM a;FROM unused;FROM b AS B;FROM scratch AS s;FROM s;COPY --from=0 / /;COPY --from=b / /",
			want: "FROM [a];FROM unused;FROM [b] AS B;FROM scratch AS s;FROM s;COPY --from=0 / /;COPY --from=b / /",
		},
		{name: "target", text: "FROM a AS x;FROM b", target: "X", want: "FROM [a] AS x;FROM b"},
		{
			name: "continued lines",
			text: `FROM \; a \; AS x;COPY \;# --from=b; --from=b\; / /`, want: `FROM [a] AS x;;;COPY \;# --from=b; --from=[b]\; / /`,
		},
		{
			name: "arguments", args: map[string]string{"V": "2", "UNDECLARED": "x"},
			text: `ARG V=1 N="a:$V";FROM ${N}${V:+-slim}${E:--e}$UNDECLARED`, want: `ARG V=1 N="a:$V";FROM [a:2-slim-e]`,
		},
		{name: "own platform", text: "FROM --platform=$BUILDPLATFORM $TARGETARCH", want: "FROM --platform=$BUILDPLATFORM [" + runtime.GOARCH + "]"},
		{name: "other platform", text: "FROM --platform=linux/mips a", want: "FROM --platform=linux/mips [a!]"},
		{name: "pattern", text: "ARG V=1.2;FROM a:${V%.*}", want: "ARG V=1.2;FROM a:${V%.*}", incomplete: true},
		{name: "nested default", text: "FROM a${A:-${B}}", want: "FROM a${A:-${B}}", incomplete: true},
		{name: "other frontend", text: "# syntax=s;INCLUDE f;FROM x", want: "# syntax=[s];INCLUDE f;FROM x", incomplete: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := parseDockerfile(strings.ReplaceAll(c.text, ";", "\n"))
			uses, complete := d.baseUses(c.target, c.args)
			for _, use := range uses {
				name := strings.TrimSuffix(strings.TrimPrefix(use.name, "docker.io/library/"), ":latest")
				if use.foreign {
					name += "!"
				}
				use.replaceIn(d.Lines, nil, "["+name+"]")
			}
			got := strings.Join(d.Lines, ";")
			if got != c.want || complete == c.incomplete {
				t.Errorf("got %s, complete %t\nwant %s", got, complete, c.want)
			}
		})
	}
}
