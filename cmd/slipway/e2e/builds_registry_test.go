//go:build e2e

package e2e

import (
	"archive/tar"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/validate"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

const registryTools = ".ci/install/registry-tools"

func (f *fleet) apiHost() string { return strings.TrimPrefix(f.URL, "http://") }

func imageRef(t testing.TB, text string) name.Reference {
	t.Helper()
	ref, err := name.ParseReference(text)
	if err != nil {
		t.Fatal(err)
	}
	return ref
}

func registryLogin(token string) remote.Option {
	return remote.WithAuth(&authn.Basic{Username: "any", Password: token})
}

// pushRandomImage returns the digest of the image.
func pushRandomImage(t testing.TB, to string, opts ...remote.Option) string {
	t.Helper()
	img, err := random.Image(1000, 2)
	if err == nil {
		err = remote.Write(imageRef(t, to), img, opts...)
	}
	if err != nil {
		t.Fatal(err)
	}
	digest, err := img.Digest()
	if err != nil {
		t.Fatal(err)
	}
	return digest.String()
}

// pullImage verifies all content of an image, and returns its digest.
func pullImage(t testing.TB, from string, opts ...remote.Option) string {
	t.Helper()
	img, err := remote.Image(imageRef(t, from), opts...)
	if err == nil {
		err = validate.Image(img)
	}
	if err != nil {
		t.Fatal(err)
	}
	digest, err := img.Digest()
	if err != nil {
		t.Fatal(err)
	}
	return digest.String()
}

// dockerClient runs a Docker client with its own logins.
type dockerClient struct {
	t               testing.TB
	program, config string
}

func (d dockerClient) try(stdin io.Reader, args ...string) (string, error) {
	cmd := exec.Command(d.program, append([]string{"--config", d.config}, args...)...)
	cmd.Stdin = stdin
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (d dockerClient) must(stdin io.Reader, args ...string) string {
	d.t.Helper()
	out, err := d.try(stdin, args...)
	if err != nil {
		d.t.Fatalf("docker %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

func (d dockerClient) refused(text string, args ...string) {
	d.t.Helper()
	if out, err := d.try(nil, args...); err == nil || !strings.Contains(out, text) || strings.Contains(out, "Retrying") {
		d.t.Errorf("docker %s should fail immediately with %q: %v\n%s", strings.Join(args, " "), text, err, out)
	}
}

// importRandom creates an image with one layer that does not compress.
func (d dockerClient) importRandom(ref string, size int64) {
	d.t.Helper()
	layer, err := os.Create(filepath.Join(d.config, "layer.tar"))
	if err != nil {
		d.t.Fatal(err)
	}
	defer os.Remove(layer.Name())
	defer layer.Close()
	w := tar.NewWriter(layer)
	if err := w.WriteHeader(&tar.Header{Name: "data", Size: size, Mode: 0o644}); err != nil {
		d.t.Fatal(err)
	}
	if _, err := io.CopyN(w, randomBytes(rand.Uint64()), size); err != nil || w.Close() != nil {
		d.t.Fatalf("cannot write the layer: %v", err)
	}
	id := strings.TrimSpace(d.must(nil, "import", layer.Name(), ref))
	d.t.Cleanup(func() { _, _ = d.try(nil, "rmi", "--force", id) })
}

func randomBytes(seed uint64) io.Reader {
	return rand.NewChaCha8([32]byte([]byte(fmt.Sprintf("%032d", seed))))
}

//test:once
func TestE2ERegistry(t *testing.T) {
	t.Parallel()
	// The fleet starts on the data directory of a released version.
	const (
		replaced = "sha256:9b3b5a26e494970f50aec7a4c30447cca03c55090e894e529e40277d4097396a"
		tagged   = "sha256:252dad324c9f19089d2e32a0bd77a53d0b582c8e58cb1665c0073a0ab192a8d8"
	)
	f := startFleet(t, withFlags("--no-docker"), func(f *fleet) {
		err := os.CopyFS(f.path("data/registry"), os.DirFS("../builds/devregistry/testdata/released"))
		if err != nil {
			t.Fatal(err)
		}
	})

	t.Run("local address", func(t *testing.T) {
		if pullImage(t, f.Registry+"/team/app:v1") != tagged || pullImage(t, f.Registry+"/team/app@"+replaced) != replaced {
			t.Error("the old images have changed")
		}
		moved := pushRandomImage(t, f.Registry+"/team/app:v1")
		f.restart()
		if got := pullImage(t, f.apiHost()+"/default/team/app:v1", registryLogin(f.token)); got != moved {
			t.Errorf("after a restart the tag is %s, want %s", got, moved)
		}
	})

	t.Run("conformance", func(t *testing.T) {
		suite := exec.Command(needs.Cached(t, "oci-conformance-v0.0.0-20260831232431-97274622c111/conformance", registryTools))
		suite.Dir = t.TempDir()
		suite.Env = []string{
			"OCI_REGISTRY=" + f.apiHost(), "OCI_TLS=disabled", "OCI_USERNAME=any", "OCI_PASSWORD=" + f.token,
			"OCI_REPO1=default/conformance/one", "OCI_REPO2=default/conformance/two",
			"OCI_API_BLOBS_UPLOAD_CANCEL=true", "OCI_API_BLOBS_DIGEST_HEADER=true", "OCI_API_MANIFESTS_DIGEST_HEADER=true",
		}
		out, err := suite.CombinedOutput()
		// The suite skips what a registry does not support.
		if err != nil || !regexp.MustCompile(`Skip\.+: +0\s+Pass\.+: +\d{3,}\s+FAIL\.+: +0\s+Error\.+: +0\s`).Match(out) {
			t.Errorf("%v\n%s", err, regexp.MustCompile(`(?m)^.*Pass\n`).ReplaceAll(out, nil))
		}
	})

	t.Run("pushes beside collections", func(t *testing.T) {
		for i := range 4 {
			t.Run(fmt.Sprint(i), func(t *testing.T) {
				t.Parallel()
				for range 3 {
					repo := f.Registry + "/busy"
					digest := pushRandomImage(t, repo+":latest")
					f.must("image", "gc")
					pullImage(t, repo+"@"+digest)
					f.must("image", "rm", "busy@"+digest, "--yes")
				}
			})
		}
	})

	t.Run("docker", func(t *testing.T) { checkDockerClient(t, f, needs.Program(t, "docker"), "shop") })
	t.Run("docker 29", func(t *testing.T) {
		checkDockerClient(t, f, needs.Cached(t, "docker-cli-29.5.2/bin/docker", registryTools), "bank")
	})

	t.Run("commands", func(t *testing.T) {
		f.must("tenant", "create", "cli", "--grant", "host_access")
		digest := pushRandomImage(t, f.apiHost()+"/cli/web:v1", registryLogin(f.token))
		shows := func(text string, args ...string) {
			t.Helper()
			if res := f.must(args...); !strings.Contains(res.stdout+res.stderr, text) {
				t.Errorf("%q is missing from %s", text, res)
			}
		}
		shows("docker login "+f.apiHost(), "image", "login")
		shows("can keep 2", "tenant", "quota", "cli", "--images", "2Gi")
		shows("images", "tenant", "quota", "cli")
		shows(`"3221225472"`, "tenant", "template", "--images", "3Gi", "-o", "json")
		shows(`"3221225472"`, "tenant", "template", "--max-running", "2", "-o", "json")
		shows(digest[:19], "image", "ls", "--tenant", "cli")
		shows("registry.slipway.internal/cli/web@"+digest, "image", "ls", "web", "--tenant", "cli", "-o", "name")
		shows("frees no space until", "image", "rm", "web:v1", "--tenant", "cli")
		shows(digest+"; the next garbage collection frees", "image", "rm", "web@"+digest[:19], "--tenant", "cli", "--yes")
		shows("would delete 0 images and 3 blobs", "image", "gc", "--tenant", "cli", "--dry-run")
		shows("deleted 0 images and 3 blobs", "image", "gc", "--tenant", "cli")
		shows("image.collect", "audit", "ls")
	})
}

func checkDockerClient(t *testing.T, f *fleet, program, tenant string) {
	needs.Docker(t)
	d, repo := dockerClient{t, program, t.TempDir()}, f.apiHost()+"/"+tenant+"/web"
	f.must("tenant", "create", tenant, "--grant", "host_access")
	var member madeToken
	f.must("token", "create", "--user", "dev", "--tenant", tenant, "--role", "member", "-o", "json").decode(t, &member)
	login := func(token string) {
		t.Helper()
		d.must(strings.NewReader(f.with(token, "image", "login", "--password").stdout), "login", f.apiHost(), "-u", "slipway", "--password-stdin")
	}
	d.refused("401", "login", f.apiHost(), "-u", "slipway", "-p", "wrong")

	login(f.token)
	d.importRandom(repo+":stable", 1000)
	d.must(nil, "push", repo+":stable")
	d.must(nil, "rmi", repo+":stable")
	login(member.Secret)
	d.must(nil, "pull", repo+":stable")
	absent, foreign := "there is no image "+tenant+"/web:absent", "can use only the images of tenant "+tenant
	if f.hasContainerdStore() { // it asks with HEAD, whose answer has no text
		absent, foreign = "absent: not found", "403 Forbidden"
	}
	d.refused(absent, "pull", repo+":absent")
	d.refused(foreign, "pull", f.apiHost()+"/default/team/app:v1")
	d.importRandom(repo+":stable", 1000) // the containerd store does not push a manifest that the tag already has
	d.refused("is protected", "push", repo+":stable")

	f.must("tenant", "quota", tenant, "--images", "1Mi")
	d.importRandom(repo+":large", 20<<20)
	d.refused("exceeds the image quota of tenant "+tenant, "push", repo+":large")
}
