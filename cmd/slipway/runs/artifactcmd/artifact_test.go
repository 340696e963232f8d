package artifactcmd

import (
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// What is no regular file, as /dev/null, is written into and stays what it is; so does a link.
func TestFetchInto(t *testing.T) {
	t.Parallel()
	store := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "all of it") }))
	t.Cleanup(store.Close)
	dir := t.TempDir()
	pipe, file, link := filepath.Join(dir, "pipe"), filepath.Join(dir, "file"), filepath.Join(dir, "link")
	if err := unix.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	reader, err := os.OpenFile(pipe, os.O_RDWR, 0) // also a writer: nobody waits for the other side
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = reader.Close() })
	if err := os.WriteFile(file, []byte(strings.Repeat("before ", 10)), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("file", link); err != nil {
		t.Fatal(err)
	}
	env := cli.New(nil, io.Discard, io.Discard)
	env.Output = "table"
	for to, want := range map[string]fs.FileMode{pipe: fs.ModeNamedPipe, link: fs.ModeSymlink, filepath.Join(dir, "new"): 0} {
		if err := fetch(t.Context(), env, &pb.GetArtifactResponse{Url: store.URL, Artifact: &pb.Artifact{Path: "a"}}, to); err != nil {
			t.Fatal(err)
		}
		if info, err := os.Lstat(to); err != nil || info.Mode().Type() != want {
			t.Fatalf("%s is now %v, %v", to, info.Mode(), err)
		}
	}
	got := make([]byte, 100)
	if n, err := reader.Read(got); string(got[:n]) != "all of it" {
		t.Errorf("the pipe got %q, %v", got[:n], err)
	}
	if got, err := os.ReadFile(file); string(got) != "all of it" {
		t.Errorf("the file behind the link has %q, %v", got, err)
	}
}
