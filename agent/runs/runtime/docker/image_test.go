package docker_test

import (
	"bytes"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/google/go-containerregistry/pkg/registry"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/docker"
	"github.com/slipway-ci/slipway/agent/runs/runtime/runtimetest"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
)

func cli(t testing.TB, args ...string) string {
	t.Helper()
	out, err := exec.Command("docker", args...).CombinedOutput()
	if err != nil {
		t.Fatalf("docker %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out))
}

// derive builds an image from the test image with changed settings.
func derive(t testing.TB, changes ...string) string {
	t.Helper()
	runtimetest.NeedImage(t)
	// Make every stage unique: a cache layer shared by two tests would be deleted with the first.
	var file string
	for _, line := range append([]string{"FROM " + runtimetest.Image}, changes...) {
		file += line + "\n"
		if strings.HasPrefix(line, "FROM ") {
			file += "LABEL test=" + random() + "\n"
		}
	}
	// The classic builder's cache lookup fails if a parallel test deletes another child of the base.
	cmd := exec.Command("docker", "build", "-q", "--no-cache", "--force-rm", "-")
	cmd.Env = append(os.Environ(), "DOCKER_BUILDKIT=0")
	cmd.Stdin = strings.NewReader(file)
	var said bytes.Buffer
	cmd.Stderr = &said
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("cannot build an image: %v\n%s", err, said.String())
	}
	id := strings.TrimSpace(string(out))
	t.Cleanup(func() { _ = exec.Command("docker", "rmi", "-f", id).Run() })
	return id
}

// problem asserts that err is a Problem with the reason, and contains all of words.
func problem(t testing.TB, err error, reason ci.Reason, words ...string) {
	t.Helper()
	p, isProblem := errors.AsType[*runtime.Problem](err)
	if !isProblem || p.Reason != reason {
		t.Errorf("error %v, want a problem with reason %s", err, reason)
		return
	}
	for _, w := range words {
		if !strings.Contains(err.Error(), w) {
			t.Errorf("the text lacks %q: %v", w, err)
		}
	}
}

func TestPull(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	runtimetest.NeedImage(t)
	// Engines allow registries without TLS in 127.0.0.0/8.
	srv := httptest.NewServer(registry.New(registry.Logger(quiet)))
	t.Cleanup(srv.Close)
	host := strings.TrimPrefix(srv.URL, "http://")
	image := host + "/team/app:v1"
	cli(t, "tag", runtimetest.Image, image)
	cli(t, "push", image)
	cli(t, "rmi", image)
	t.Cleanup(func() { _ = exec.Command("docker", "rmi", "-f", image).Run() })

	r := open(t, newConfig())
	prepare := func(image string, policy ci.PullPolicy) (runtime.Handle, error) {
		s := runtime.Spec{Attempt: ci.AttemptID("test-" + random()), Image: image, Pull: policy, Command: []string{"true"}, Dir: t.TempDir()}
		h, err := r.Prepare(t.Context(), s)
		if err == nil {
			if err := r.Remove(t.Context(), h); err != nil {
				t.Error(err)
			}
		}
		return h, err
	}
	_, err := prepare(image, ci.PullNever)
	problem(t, err, ci.ReasonImagePull, image, "pull: never")
	for _, policy := range []ci.PullPolicy{ci.PullIfNotPresent, ci.PullNever, ci.PullAlways} {
		foreseen, unknown := r.Identify(t.Context(), runtime.Spec{Image: image, Pull: policy}, "")
		h, err := prepare(image, policy)
		if unknown != nil || foreseen != h.ImageDigest {
			t.Errorf("pull %s: Identify gives %q, %v, and Prepare %q", policy, foreseen, unknown, h.ImageDigest)
		}
		if err != nil || !strings.HasPrefix(h.ImageDigest, host+"/team/app@sha256:") {
			t.Errorf("pull %s: digest %q, %v", policy, h.ImageDigest, err)
		}
		if again, err := prepare(h.ImageDigest, policy); err != nil || again.ImageDigest != h.ImageDigest {
			t.Errorf("by digest: %q, %v, want %q", again.ImageDigest, err, h.ImageDigest)
		}
	}
	_, err = prepare(host+"/team/app:none", "")
	problem(t, err, ci.ReasonImagePull, "app:none", "check the name and tag")
	_, err = prepare("Not/A Name", "")
	problem(t, err, ci.ReasonImagePull, "Not/A Name")
	_, err = prepare("", "")
	problem(t, err, ci.ReasonImagePull, "without an image")

	closed := httptest.NewServer(nil)
	closed.Close()
	_, err = prepare(strings.TrimPrefix(closed.URL, "http://")+"/x:1", "")
	problem(t, err, ci.ReasonImagePull, "cannot be reached from this host")
	_, err = prepare("registry.slipway.invalid/x:1", "")
	problem(t, err, ci.ReasonImagePull, "registry.slipway.invalid/x:1")

	locked := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
		http.Error(w, `{"errors": [{"code": "UNAUTHORIZED", "message": "authentication required"}]}`, http.StatusUnauthorized)
	}))
	t.Cleanup(locked.Close)
	_, err = prepare(strings.TrimPrefix(locked.URL, "http://")+"/secret:1", "")
	host = strings.TrimPrefix(locked.URL, "http://")
	problem(t, err, ci.ReasonImagePull, host+" refused a pull without a login", "docker login "+host)
}

func TestImageOfItsOwn(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	image := derive(t, `ENV FROM_IMAGE=yes`, `WORKDIR /work`, `ENTRYPOINT ["/bin/sh", "-c", "pwd; echo $FROM_IMAGE $0"]`, `CMD ["default"]`)
	r := open(t, newConfig())
	got, e := run(t, r, runtime.Spec{Image: image, Env: []string{"X=1"}})
	if e.Code != 0 || got != "/work\nyes default\n" {
		t.Errorf("the image's own entry point: %q, %+v", got, e)
	}
	got, e = run(t, r, runtime.Spec{Image: image, Command: []string{"echo", "instead"}})
	if e.Code != 0 || got != "instead\n" {
		t.Errorf("a command instead of the entry point: %q, %+v", got, e)
	}
	got, e = run(t, r, runtime.Spec{Image: image, Script: "echo script"})
	if e.Code != 0 || got != "script\n" {
		t.Errorf("a script instead of the entry point: %q, %+v", got, e)
	}
	bare := derive(t, `RUN rm /bin/sh`)
	if _, e := run(t, r, runtime.Spec{Image: bare, Script: "true"}); e.Code != 127 || !strings.Contains(e.Message, "`shell`") || !strings.Contains(e.Message, "/bin/sh") {
		t.Errorf("an image without a shell: %+v", e)
	}
}

// A step whose image runs as another user can write its workspace.
func TestWritable(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	r := open(t, newConfig())
	for _, user := range []string{"1234:5678", "user", "root"} {
		dir := t.TempDir()
		if err := os.MkdirAll(dir+"/sub", 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(dir+"/sub/file", nil, 0o600); err != nil {
			t.Fatal(err)
		}
		got, e := run(t, r, runtime.Spec{
			Image: derive(t, "USER "+user), Script: "echo new > new; echo more >> sub/file; echo fine", WorkDir: "/w",
			Mounts: []runtime.Mount{{Source: dir, Target: "/w"}}, Writable: []string{dir},
		})
		if e.Code != 0 || got != "fine\n" {
			t.Errorf("user %s: %q, %+v", user, got, e)
		}
	}
}

// A step can write the directories above a cache in its workspace, and the files that other users'
// steps left in the cache.
func TestSharedBelowTheWorkspace(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	needs.Root(t)
	r := open(t, newConfig())
	work, cache := t.TempDir(), t.TempDir()
	if err := errors.Join(os.Chmod(filepath.Dir(work), 0o755), os.Chmod(filepath.Dir(cache), 0o755), os.Chmod(cache, 0o777)); err != nil {
		t.Fatal(err)
	}
	for _, user := range []string{"root", "1234", "user", "root", "1234"} {
		got, e := run(t, r, runtime.Spec{
			Image:  derive(t, "USER "+user),
			Script: "umask 022; echo new > modules/new; mkdir -p modules/.cache/a/b; echo more >> modules/.cache/a/b/file; rm modules/new; echo fine", WorkDir: work,
			Mounts:   []runtime.Mount{{Source: work, Target: work}, {Source: cache, Target: work + "/modules/.cache"}},
			Writable: []string{work}, Shared: []string{cache},
		})
		if e.Code != 0 || got != "fine\n" {
			t.Errorf("user %s: %q, %+v", user, got, e)
		}
	}
}

func TestMountReadOnly(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	r := open(t, newConfig())
	runtimetest.NeedImage(t)
	dir := t.TempDir()
	_, e := run(t, r, runtime.Spec{Image: runtimetest.Image, Script: "echo x > /m/x", Mounts: []runtime.Mount{{Source: dir, Target: "/m", ReadOnly: true}}})
	if e.Code == 0 {
		t.Error("a read-only mount was written")
	}
	_, err := r.Prepare(t.Context(), runtime.Spec{
		Attempt: ci.AttemptID("test-" + random()), Image: runtimetest.Image, Command: []string{"true"},
		Mounts: []runtime.Mount{{Source: dir + "/none", Target: "/m"}}, Dir: dir,
	})
	problem(t, err, ci.ReasonInfra, dir+"/none")
}

// Steps reach the host at the gateway, and not each other.
func TestNetwork(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	runtimetest.NeedImage(t)
	cfg := newConfig()
	r := open(t, cfg)
	gateway, err := r.Gateway(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	srv := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte("from the host\n"))
	}))
	if err := srv.Listener.Close(); err != nil {
		t.Fatal(err)
	}
	if srv.Listener, err = net.Listen("tcp", net.JoinHostPort(gateway, "0")); err != nil {
		t.Fatal(err)
	}
	srv.Start()
	t.Cleanup(srv.Close)
	got, e := run(t, r, runtime.Spec{Image: runtimetest.Image, Script: "grep host.docker.internal /etc/hosts | cut -f1; wget -q -O - " + srv.URL})
	if e.Code != 0 || got != gateway+"\nfrom the host\n" {
		t.Errorf("%q, %+v", got, e)
	}

	neighbour := start(t, r, runtime.Spec{Image: runtimetest.Image, Script: "echo hi | nc -l -p 8080; sleep 600"})
	ip := cli(t, "inspect", "-f", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", neighbour.ID)
	if _, e := run(t, r, runtime.Spec{Image: runtimetest.Image, Script: "nc -w 2 " + ip + " 8080 < /dev/null"}); e.Code == 0 {
		t.Error("a step reaches its neighbour")
	}

	// A network that is deleted between Prepare and Start is recreated.
	other := open(t, newConfig())
	h := prepare(t, other, runtime.Spec{Image: runtimetest.Image, Script: "exit 4"})
	if err := other.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := other.Start(t.Context(), h); err != nil {
		t.Fatalf("Start without a network: %v", err)
	}
	if e, err := other.Wait(t.Context(), h); err != nil || e.Code != 4 {
		t.Errorf("Wait: %+v, %v", e, err)
	}

	cfg.Cluster = "another"
	foreign, err := docker.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := foreign.Gateway(t.Context()); ci.KindOf(errors.Unwrap(err)) != ci.Conflict {
		t.Errorf("a network of another cluster: %v, want a conflict", err)
	}
	if err := foreign.Close(t.Context()); err == nil {
		t.Error("Close deletes, or ignores, a network of another cluster")
	}
}

func TestPullRepeatsAfterADamagedLayer(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	runtimetest.NeedImage(t)
	origin := registry.New(registry.Logger(quiet))
	var downloads atomic.Int32
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet || !strings.Contains(r.URL.Path, "/blobs/sha256:") {
			origin.ServeHTTP(w, r)
			return
		}
		answer := httptest.NewRecorder()
		origin.ServeHTTP(answer, r)
		blob := answer.Body.Bytes()
		if blob[0] != '{' { // not the image's configuration
			count := downloads.Add(1)
			if count == 1 {
				blob[len(blob)/2] ^= 1
			}
		}
		_, _ = w.Write(blob)
	}))
	t.Cleanup(srv.Close)
	image := strings.TrimPrefix(srv.URL, "http://") + "/team/damaged:v1"
	create := exec.CommandContext(t.Context(), "sh", "-ec", `touch "$1"; tar c . | docker import - "$0"`, image, random())
	create.Dir = t.TempDir()
	out, err := create.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	t.Cleanup(func() { _ = exec.Command("docker", "rmi", "-f", image).Run() })
	cli(t, "push", image)
	cli(t, "rmi", image)
	r := open(t, newConfig())
	h, err := r.Prepare(t.Context(), runtime.Spec{Attempt: ci.AttemptID("test-" + random()), Image: image, Command: []string{"true"}, Dir: t.TempDir()})
	if err == nil {
		err = r.Remove(t.Context(), h)
	}
	if err != nil || downloads.Load() != 2 {
		t.Errorf("after %d downloads of the layer: %v", downloads.Load(), err)
	}
}
