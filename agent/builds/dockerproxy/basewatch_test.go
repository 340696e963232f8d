package dockerproxy

import (
	"slices"
	"strings"
	"testing"
)

func TestBaseWatch(t *testing.T) {
	t.Parallel()
	const (
		app    = "docker.io/library/app"
		lookup = "[internal] load metadata for " + app
		from   = "[1/2] FROM " + app
	)
	own := "@sha256:" + strings.Repeat("1", 64)
	other := "@sha256:" + strings.Repeat("2", 64)
	for _, c := range []struct {
		name     string
		vertices []string
		want     string
	}{
		{"the run's digest", []string{lookup + ":1", from + ":1" + own}, ""},
		{"another digest", []string{lookup + ":1", from + ":1" + other}, "app:1"},
		{"another tag", []string{lookup + ":10", from + ":10" + other}, ""},
		{"a local image", []string{lookup + ":1", from + ":1"}, ""},
		{"an implicit tag on Docker 20.10", []string{lookup + ":latest", from + other}, "app:latest"},
		{"the source of a copy", []string{lookup + ":1", "FROM " + app + ":1" + other}, "app:1"},
		{"another platform", []string{"[linux/arm64 internal] load metadata for " + app + ":1", "[linux/arm64 build 1/2] FROM " + app + ":1" + other}, "app:1"},
		{"a digest in the Dockerfile", []string{lookup + other, from + other}, ""},
		{"a tag and a digest in the Dockerfile", []string{lookup + ":1" + other, from + ":1" + other}, ""},
		{"a command's text", []string{lookup + ":1", from + ":1" + own, "[2/2] RUN echo FROM " + app + ":1" + other}, ""},
	} {
		var stream []byte
		for _, name := range c.vertices {
			stream = append(stream, framed(appendField(nil, fieldVertices, appendField(nil, fieldVertexName, []byte(name))))...)
		}
		for _, size := range []int{1, 100, len(stream)} {
			watch := baseWatch{allowed: map[string][]string{"app:1": {own[1:]}, "app:latest": {own[1:]}}}
			splitter := messageSplitter{each: watch.read}
			for part := range slices.Chunk(stream, size) {
				_, _ = splitter.Write(part)
			}
			if watch.wrong() != c.want {
				t.Errorf("%s, in writes of %d bytes: got %q, want %q", c.name, size, watch.wrong(), c.want)
			}
		}
	}
}
