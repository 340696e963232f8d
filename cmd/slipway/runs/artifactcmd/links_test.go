package artifactcmd

import (
	"os"
	"strings"
	"testing"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestLinksStayInTheDownload(t *testing.T) {
	t.Parallel()
	root, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	for _, c := range []struct{ name, path, target, want string }{
		{"to a file", "dist/bin/app", "dist/lib/app", "../lib/app"},
		{"to the top", "dist/bin/top", "dist", ".."},
		{"below another link", "dist/bin/top/x", "dist/lib/app", ""},
		{"to another directory", "dist/out", "other/file", ""},
		{"absolute", "dist/abs", "/other", ""},
		{"in a git directory", "dist/.git/hooks", "dist/lib", ""},
	} {
		err := restoreLink(root, "dist", &pb.ArtifactLink{Path: c.path, Target: c.target})
		got, _ := root.Readlink(strings.TrimPrefix(c.path, "dist/"))
		if got != c.want {
			t.Errorf("%s: the link points to %q: %v", c.name, got, err)
		}
	}
}
