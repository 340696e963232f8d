//go:build e2e

package e2e

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/static"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
)

// testBuildHighIDs checks that each way to exceed a private engine's IDs names the limit, and that the remedy works.
func testBuildHighIDs(t *testing.T, f *fleet, code *repo) {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	err := errors.Join(w.WriteHeader(&tar.Header{Name: "tool", Mode: 0o644, Uid: 114762}), w.Close())
	if err != nil {
		t.Fatal(err)
	}
	base, err := mutate.AppendLayers(empty.Image, static.NewLayer(archive.Bytes(), types.DockerUncompressedLayer))
	if err == nil {
		err = remote.Write(imageRef(t, f.Registry+"/high:1"), base)
	}
	if err != nil {
		t.Fatal(err)
	}
	digest, _ := base.Digest() // the push has computed it
	code.write(map[string]string{"tool.tar": archive.String()})
	stages := map[string]string{
		"add":    "ADD tool.tar /",
		"copy":   "COPY --chown=114762 tool.tar /",
		"chown":  "RUN chown 114762 /bin",
		"user":   "USER 114762\nRUN true",
		"layer":  "COPY --from=" + ci.RegistryHost + "/default/high@" + digest.String() + " /tool /",
		"remedy": "COPY tool.tar /\nRUN tar --no-same-owner -xf tool.tar",
	}
	var dockerfile, steps string
	for name, text := range stages {
		dockerfile += fmt.Sprintf("FROM %s AS %s\n%s\n", buildBase, name, text)
		steps += fmt.Sprintf("- { id: %s, needs: [], build: { target: %[1]s } }\n", name)
	}
	r := f.wait(f.startBuild(code, dockerfile, steps).ID)
	for name := range stages {
		s := r.step(t, name)
		ok := strings.Contains(s.Message, "IDs up to 65535")
		if name == "remedy" {
			ok = s.Outputs["ref"] != ""
		}
		if !ok {
			t.Errorf("%s: %s: %s", name, s.State, s.Message)
		}
	}
}

func TestE2EBuildWithLFS(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	needs.Image(t, busybox)
	needs.Program(t, "git-lfs")
	f := startFleet(t)
	t.Cleanup(func() { f.stop() }) // which stops the engines
	const picture = "picture\n"
	oid := fmt.Sprintf("%x", sha256.Sum256([]byte(picture)))
	pointer := fmt.Sprintf("version https://git-lfs.github.com/spec/v1\noid sha256:%s\nsize %d\n", oid, len(picture))
	code := f.newRepo(map[string]string{".gitattributes": "*.png filter=lfs -text\n", "logo.png": pointer})
	code.write(map[string]string{filepath.Join(".git/lfs/objects", oid[:2], oid[2:4], oid): picture})
	r := f.wait(f.startBuild(code, "FROM scratch\nCOPY logo.png /\n", `
- { id: fetched, build: { push: "registry.slipway.internal/default/fetched:1" } }
- { id: script, executor: process, run: grep picture logo.png }
- { id: pointer, checkout: { lfs: false }, build: . }
`).ID)
	log := f.must("logs", r.ID+"/pointer").String()
	if !strings.Contains(log, "logo.png") || !strings.Contains(log, "lfs: false") || r.step(t, "script").State != "passed" {
		t.Fatalf("only the build without LFS should have a pointer:\n%s", f.allLogs(r))
	}
	got := f.pushedFiles("fetched:1")["/logo.png"].content
	if got != picture || r.step(t, "pointer").State != "failed" {
		t.Errorf("the image has %q\n%s", got, f.allLogs(r))
	}

	res := f.in(code.dir, "run", "--local", "--follow")
	if !strings.Contains(res.String(), "script  | picture") {
		t.Errorf("an upload should have the content from the repository's store: %s", res)
	}

	code.write(map[string]string{"logo.png": strings.Replace(pointer, oid, strings.Repeat("0", len(oid)), 1)})
	for _, args := range [][]string{{"run", "--local", "--follow"}, {"up"}} {
		res := f.in(code.dir, args...)
		if res.code == 0 || !strings.Contains(res.String(), "`git lfs pull` in your work tree") {
			t.Errorf("an uploaded pointer without its content: %s", res)
		}
	}
}
