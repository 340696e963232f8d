package checkout

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestUploadHasTheStepsDepth(t *testing.T) {
	t.Parallel()
	dir, first, second := repository(t)
	gitIn(t, dir, "tag", "v1", first)
	gitIn(t, dir, "tag", "-am", "v2", "v2", second)
	write(t, filepath.Join(dir, "a.txt"), "three\n")
	sha := commit(t, dir)
	gitIn(t, dir, "gc", "-q")
	write(t, filepath.Join(dir, "a.txt"), "uncommitted\n")
	var upload bytes.Buffer
	z, _ := zstd.NewWriter(&upload)
	files := tar.NewWriter(z)
	err := errors.Join(files.AddFS(os.DirFS(dir)), files.Close(), z.Close())
	if err != nil {
		t.Fatal(err)
	}
	open := func(context.Context, ci.TenantID, string) (io.ReadCloser, error) {
		return io.NopCloser(bytes.NewReader(upload.Bytes())), nil
	}
	for name, c := range map[string]struct {
		depth        int
		branch, want string
	}{
		"full history": {0, "main", "3|v1\nv2|main|M a.txt"},
		"one commit":   {1, "main", "1||main|M a.txt"},
		"detached":     {2, "", "2|v2||M a.txt"},
	} {
		t.Run(name, func(t *testing.T) {
			req := request("", sha, Access{Restricted: true})
			req.Source.Archive = fmt.Sprintf("%x", sha256.Sum256(upload.Bytes()))
			req.Source.Branch = c.branch
			req.Checkout.Depth = c.depth
			ws, err := New(Config{Dir: t.TempDir(), Archive: open}).Prepare(t.Context(), req, func(line string) { t.Log(line) })
			if err != nil {
				t.Fatal(err)
			}
			gitIn(t, ws.Dir, "fsck")
			var got []string
			for _, command := range []string{"rev-list --count HEAD", "tag", "branch --show-current", "status --short"} {
				got = append(got, gitIn(t, ws.Dir, strings.Fields(command)...))
			}
			if strings.Join(got, "|") != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}
