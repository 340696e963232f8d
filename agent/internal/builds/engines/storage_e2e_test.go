//go:build e2e

package engines

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/slipway-ci/slipway/shared/needs"
)

// noMirror refuses connections.
const noMirror = "http://127.0.0.1:1"

// storagePrelude defines reload, which replaces an image by what its exported layers contain.
const storagePrelude = `
reload() { docker save -o image.tar $1; docker rmi $1; docker system prune -f; docker builder prune -af; docker load -i image.tar; }
within() { docker run --rm --network none $1 /busybox sh -exc "$2"; }
`

// TestE2EEngineStorage uses the storage driver through Docker's client.
//
//test:once
func TestE2EEngineStorage(t *testing.T) {
	m := newManager(t, noMirror)
	busybox := needs.Program(t, "busybox")
	key := Key{Tenant: "t"}
	t.Cleanup(func() {
		err := errors.Join(m.Detach(context.Background(), key, "a"), m.StopIdle(context.Background()))
		if err != nil {
			t.Error(err)
		}
	})
	_, err := m.Attach(t.Context(), key, Attempt{ID: "a"}, func(string) {})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ name, script string }{
		{"import", `
			mkdir -p dir gone; echo old >file; echo new >other; touch -r file other dir/old gone/old; cp "$1" .; mknod console c 5 1
			tar -c . | docker import - base`},
		{"commit exports overwrites, deletions and recreated directories", `
			docker run --name box --network none base /busybox sh -ec 'cp -p other file; rm -r dir gone; mkdir dir; ln file dir/new'
			docker diff box | grep 'D /gone'
			test "$(docker inspect -s -f '{{.SizeRw}}' box)" = 4
			docker commit box changed; docker rm box; reload changed
			within changed 'grep new file; test "$(ls dir)" = new; test ! -e gone; test file -ef dir/new'`},
		{"BuildKit exports an overwrite", `
			printf 'FROM base\nCOPY --from=base /other /file\n' | DOCKER_BUILDKIT=1 docker build -t built -
			reload built; within built 'grep new file'`},
		{"cp leaves a running container mounted", `
			docker run -d --name box --network none base /busybox sleep 600
			echo copied >note; docker cp note box:/; docker cp box:/note back; cmp note back
			docker exec box /busybox grep copied /note; docker rm -f box`},
		{"a layer's symbolic link stays in the layer", `
			mkdir -p tmp real; echo x >real/escaped; ln -s /tmp link
			tar -c --transform s/^real/link/ tmp link real/escaped | docker import - linked || true
			docker run --rm --network none -v /tmp:/engine base /busybox test ! -e /engine/escaped`},
		{"an unmapped owner is an error", `
			head -c 5M /dev/zero >file; tar --owner 114762 --numeric-owner -c file | docker import - 2>&1 | grep 'UID 114762'`},
	} {
		t.Run(c.name, func(t *testing.T) {
			cmd := exec.CommandContext(t.Context(), "sh", "-exc", storagePrelude+c.script, "sh", busybox)
			cmd.Dir = t.TempDir()
			cmd.Env = []string{"PATH=/usr/bin:/bin", "DOCKER_HOST=unix://" + m.Endpoint(key, "a").Socket}
			out, err := cmd.CombinedOutput()
			if err != nil {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
}

func TestE2EEngineProbe(t *testing.T) {
	cfg := newManager(t, noMirror).cfg
	// A binary that was built with umask 077 cannot be the engine's init by itself.
	binary, err := os.ReadFile("/proc/self/exe")
	if err != nil {
		t.Fatal(err)
	}
	cfg.Command = []string{filepath.Join(t.TempDir(), "private"), "keeper"}
	err = os.WriteFile(cfg.Command[0], binary, 0o700)
	if err != nil {
		t.Fatal(err)
	}
	err = Probe(t.Context(), cfg)
	if err != nil {
		t.Error(err)
	}
	for _, pattern := range []string{cfg.Dir, cfg.RuntimeDir + "/e*"} {
		left, _ := filepath.Glob(pattern)
		if len(left) > 0 {
			t.Errorf("left behind: %v", left)
		}
	}
}
