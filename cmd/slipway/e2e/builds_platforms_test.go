//go:build e2e

package e2e

import (
	"archive/tar"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
)

// readIndex returns the digest of an index, and the content of one file in the image of each of its platforms.
func readIndex(t *testing.T, name, file string, options ...remote.Option) (digest string, files map[string]string) {
	t.Helper()
	index, err := remote.Get(imageRef(t, name), options...)
	if err != nil || !index.MediaType.IsIndex() {
		t.Fatalf("%s is no index: %v", name, err)
	}
	files = map[string]string{}
	for _, arch := range []string{"amd64", "arm64"} {
		image, err := remote.Image(imageRef(t, name), append(options, remote.WithPlatform(v1.Platform{OS: "linux", Architecture: arch}))...)
		if err != nil {
			t.Fatal(err)
		}
		files[arch] = readImageFile(t, image, file)
	}
	return index.Digest.String(), files
}

func readImageFile(t *testing.T, image v1.Image, file string) string {
	t.Helper()
	content := mutate.Extract(image)
	defer content.Close()
	archive := tar.NewReader(content)
	for {
		header, err := archive.Next()
		if err != nil {
			t.Fatalf("the image has no file %s: %v", file, err)
		}
		if header.Name == file {
			data, _ := io.ReadAll(archive) // the caller compares it
			return string(data)
		}
	}
}

// startOtherRegistry returns the address of a registry in which only the user ci may write.
func startOtherRegistry(t *testing.T, password string) string {
	inner := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user, given, _ := r.BasicAuth()
		isRead := r.Method == http.MethodGet && r.URL.Path != "/v2/"
		if isRead || (user == "ci" && given == password) {
			inner.ServeHTTP(w, r)
			return
		}
		w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
		w.WriteHeader(http.StatusUnauthorized)
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

// startLocalBuild is startBuild with an uploaded work tree, which joined hosts can fetch too.
func (f *fleet) startLocalBuild(code *repo, dockerfile, steps string) *runJSON {
	f.t.Helper()
	code.commit(map[string]string{"Dockerfile": dockerfile, ".slipway/workflow.yaml": "timeout: 30m\nsteps:\n" + steps})
	var r runJSON
	f.in(code.dir, "run", "--local", "-o", "json").decode(f.t, &r)
	return &r
}

// TestE2EBuildPlatforms uses an x86 host whose tag stands in for Arm. TestE2EArmHost has the real one.
func TestE2EBuildPlatforms(t *testing.T) {
	t.Parallel()
	needs.Docker(t)
	f := startFleet(t, withFlags("--no-private-engines"))
	f.kit(f.path("arm"))
	flags := []string{"--set", "tags=arch=arm64", "--set", "private_engines=false"}
	f.launch(&host{bin: f.bin, name: "arm", dir: f.path("arm"), executors: "docker", flags: flags}, true)
	password := newCanary()
	other := startOtherRegistry(t, password)
	f.feed(password, "credential", "set", "registry", "other", "--for", other, "--username", "ci")
	want := map[string]string{"amd64": "x86 " + password[:8], "arm64": "Arm " + password[:8]}
	code := f.newRepo(map[string]string{"app-amd64": want["amd64"], "app-arm64": want["arm64"]})
	steps := func(tag string) string {
		return "- id: app\n  registry_auth: [other]\n  build:\n    platforms: [linux/amd64, linux/arm64]\n" +
			"    push: [" + ci.RegistryHost + "/default/copy:" + tag + ", " + other + "/team/app:" + tag + "]\n"
	}

	r := f.wait(f.startLocalBuild(code, "FROM scratch\nARG TARGETARCH\nCOPY app-$TARGETARCH /app\nEXPOSE 80\n", steps("1")).ID)
	if r.State != "passed" {
		t.Fatalf("the run %s: %s\n%s", r.State, r.states(), f.allLogs(r))
	}
	if r.step(t, "app-arm64").last(t).Agent != "arm" || r.step(t, "app-amd64").last(t).Agent == "arm" {
		t.Errorf("the builds did not run on a host of their platform: %+v", r.Steps)
	}
	outputs := r.step(t, "app").Outputs
	login := registryLogin(f.token)
	for name, options := range map[string][]remote.Option{
		strings.Replace(outputs["ref"], ci.RegistryHost, f.apiHost(), 1): {login},
		f.apiHost() + "/default/copy:1":                                  {login},
		other + "/team/app:1":                                            nil,
	} {
		digest, files := readIndex(t, name, "app", options...)
		if !strings.HasSuffix(outputs["ref"], "@"+digest) || !maps.Equal(files, want) || outputs["ports"] != "80" {
			t.Errorf("%s is %s with %q, and the outputs are %v", name, digest, files, outputs)
		}
	}
	tags, err := remote.List(imageRef(t, f.apiHost()+"/default/app").Context(), login)
	if err != nil || !slices.Equal(tags, []string{"cache-member", "cache-member.arm64"}) {
		t.Errorf("the layer caches are %v: %v", tags, err)
	}
	testReleasePlatforms(t, f, outputs["ref"], "linux/amd64 linux/arm64")
	testReleasePlatforms(t, f, r.step(t, "app-arm64").Outputs["ref"], "linux/arm64")

	r = f.wait(f.startLocalBuild(code, "FROM scratch AS amd64\nCOPY app-amd64 /\nFROM scratch AS arm64\nCOPY absent /\nFROM $TARGETARCH\n", steps("2")).ID)
	r.ends(t, 1, "app-amd64=passed app-arm64=failed(reported_failure) app=not_run(dependency_failed)")
	_, inCluster := remote.Get(imageRef(t, f.apiHost()+"/default/copy:2"), login)
	_, outside := remote.Get(imageRef(t, other+"/team/app:2"))
	if inCluster == nil || outside == nil {
		t.Error("a tag was set although a build has failed")
	}

	r = f.wait(f.startLocalBuild(code, "FROM "+busybox+"\nCOPY app-amd64 /\n", steps("3")).ID)
	r.ends(t, 1, "app-amd64=passed app-arm64=failed(reported_failure) app=not_run(dependency_failed)")
	x86Only := r.step(t, "app-amd64").Outputs["ref"]
	r = f.wait(f.startLocalBuild(code, "FROM "+x86Only+"\nCOPY app-amd64 /again\n", steps("4")).ID)
	r.ends(t, 1, "app-amd64=passed app-arm64=failed(reported_failure) app=not_run(dependency_failed)")
	logs := f.allLogs(r)
	if !strings.Contains(logs, "is an image for linux/amd64; use a base image that has linux/arm64") {
		t.Errorf("the failure does not name the base's platform:\n%s", logs)
	}

	upgrade := f.must("agent", "upgrade", "arm", "--wait").stdout
	if !strings.Contains(upgrade, "skipped: it is linux/arm64") {
		t.Errorf("the upgrade does not list the Arm host:\n%s", upgrade)
	}
	f.code(2, []string{"those agents get the leader's own binary"}, "agent", "upgrade", "--binary", f.bin)
}

func testReleasePlatforms(t *testing.T, f *fleet, image, want string) {
	t.Helper()
	file := f.path("service.yaml")
	err := os.WriteFile(file, []byte("service: web\ndeploy: { port: 80 }\nenvironments: { dev: { replicas: 0 } }\n"), 0o644)
	if err != nil {
		t.Fatal(err)
	}
	f.must("deploy", "dev", "-f", file, "--image", image)
	var list struct {
		Releases []struct{ Platforms []string }
	}
	f.must("release", "ls", "--service", "web", "-o", "json").decode(t, &list)
	got := strings.Join(list.Releases[0].Platforms, " ")
	if got != want {
		t.Errorf("the release of %s has the platforms %q, want %q", image, got, want)
	}
}
