//go:build e2e

package engines

import (
	"context"
	"errors"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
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
			size=$(docker inspect -s -f '{{.SizeRw}}' box)
			if test $(docker info -f '{{.Driver}}') = overlayfs; then test $size -ge 4 -a $size -lt 65536; else test $size = 4; fi # overlayfs counts blocks
			docker commit box changed; docker rm box; reload changed
			within changed 'grep new file; test "$(ls dir)" = new; test ! -e gone; test file -ef dir/new'`},
		{"BuildKit exports an overwrite", `
			printf 'FROM base\nCOPY --from=base /other /file\n' | DOCKER_BUILDKIT=1 docker build -t built -
			reload built; within built 'grep new file'`},
		{"BuildKit exports deletions and recreated directories", `
			printf 'FROM base\nRUN ["/busybox", "sh", "-ec", "cp -p other file; rm -r dir gone; mkdir dir; echo >dir/new"]\n' |
				DOCKER_BUILDKIT=1 docker build --network none -t ran -
			reload ran; within ran 'grep new file; test "$(ls dir)" = new; test ! -e gone'`},
		{"BuildKit exports an overwrite whose time has nanoseconds", `
			printf 'FROM base\nRUN ["/busybox", "sh", "-ec", "echo old >a; echo new >b; touch -r a b"]\nRUN ["/busybox", "mv", "b", "a"]\n' |
				DOCKER_BUILDKIT=1 docker build --network none -t moved -
			reload moved; within moved 'grep new a; test ! -e b'`},
		{"commit exports an overwrite whose time has nanoseconds", `
			cp "$1" .; echo old >a; echo new >b; touch -d @1600000000.5 a b; tar --format=posix -c . | docker import - fine
			docker run --name box --network none fine /busybox mv b a
			docker commit box finer; docker rm box; reload finer; within finer 'grep new a; test ! -e b'`},
		{"BuildKit exports a second COPY with the same size and time", `
			mkdir app; echo old >app/a; echo new >app/b; touch -d @1600000000.5 app/a app/b
			printf 'FROM base\nCOPY a /setting\nCOPY b /setting\n' >app/Dockerfile
			DOCKER_BUILDKIT=1 docker build -t copied app
			reload copied; within copied 'grep new setting'`},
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
			cmd.Env = []string{"PATH=/usr/local/sbin:/usr/bin:/bin", "DOCKER_HOST=unix://" + m.Endpoint(key, "a").Socket}
			out, err := cmd.CombinedOutput()
			if err != nil {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
}

// An engine has its host's kind of store. After the host has changed its store, an older engine still supplies its images.
func TestE2EEngineFollowsTheHostsStore(t *testing.T) {
	var containerdStore atomic.Bool
	m := newManagerOn(t, noMirror, &containerdStore)
	key := Key{Tenant: "t"}
	held := true
	m.cfg.Holds = func(string) bool { return held }
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() { must(m.StopIdle(context.Background())) })
	sweep := func() { must(m.Sweep(t.Context(), func(ci.AttemptID) bool { return false })) }
	// step stores an image, and returns the name of its engine.
	step := func(id ci.AttemptID, warm string) string {
		t.Helper()
		name, err := m.Reserve(key, id, map[string]int{warm: 1})
		must(err)
		_, err = m.Attach(t.Context(), key, Attempt{ID: id}, func(string) {})
		must(err)
		socket := m.Endpoint(key, id).Socket
		var info storageInfo
		must(call(t.Context(), socket, http.MethodGet, "/info", nil, &info))
		if info.isContainerd() != containerdStore.Load() {
			t.Errorf("%s got the driver %s", id, info.Driver)
		}
		must(call(t.Context(), socket, http.MethodPost, "/images/create?fromSrc=-&repo="+string(id), make([]byte, 1024), new(struct{})))
		must(m.Detach(t.Context(), key, id))
		return name
	}
	wantImage := func(engine, image string) {
		t.Helper()
		must(m.StopIdle(t.Context()))
		socket, release, err := m.Borrow(t.Context(), engine)
		must(err)
		defer release()
		must(call(t.Context(), socket, http.MethodGet, "/images/"+image+"/json", nil, nil))
	}

	before := step("before", "")
	// Docker 20.10 has only one store.
	if !suiteHasContainerdStore(t) {
		wantImage(before, "before")
		return
	}
	containerdStore.Store(true)
	sweep()
	after := step("after", before)
	wantImage(before, "before")
	wantImage(after, "after")
	held = false
	testkit.Eventually(t, "only the engine with the host's store remains", func() bool {
		sweep()
		return slices.Equal(m.all(), []paths{m.paths(after)})
	})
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
