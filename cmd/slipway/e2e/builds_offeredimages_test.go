//go:build e2e

package e2e

import (
	"io"
	"log"
	"net/http/httptest"
	"os/exec"
	"strings"

	"github.com/google/go-containerregistry/pkg/registry"

	"github.com/slipway-ci/slipway/shared/builds/mirrorref"
)

// hasContainerdStore reports whether the suite's engine has the containerd image store.
func (f *fleet) hasContainerdStore() bool {
	f.t.Helper()
	out, err := exec.Command("docker", "info", "--format", "{{.DriverStatus}}").CombinedOutput()
	if err != nil {
		f.t.Fatalf("%v\n%s", err, out)
	}
	return strings.Contains(string(out), "io.containerd.snapshotter")
}

// hidesLocalImages reports whether the suite's engine cannot show that an image is in no registry, as the containerd store before Docker 29.
func (f *fleet) hidesLocalImages() bool {
	f.t.Helper()
	out, err := exec.Command("docker", "version", "--format", "{{.Server.APIVersion}}").Output()
	if err != nil {
		f.t.Fatal(err)
	}
	return strings.TrimSpace(string(out)) < "1.53" && f.hasContainerdStore()
}

// offerImages lets runs without host access use test images. If the engine hidesLocalImages,
// such a run needs a registry that serves them. Here that is the origin of the cluster's mirror.
func (f *fleet) offerImages(images ...string) {
	f.t.Helper()
	if f.hidesLocalImages() {
		f.publishImages(images...)
	}
}

// publishImages puts images on the stand-in for Docker Hub, from which private engines can pull them.
func (f *fleet) publishImages(images ...string) {
	f.t.Helper()
	if f.imageOrigin == "" {
		// The blobs stay in memory. The handler for a disk hashes a blob for each HEAD, which can outlast the mirror's timeout.
		origin := httptest.NewServer(registry.New(registry.Logger(log.New(io.Discard, "", 0))))
		f.t.Cleanup(origin.Close)
		f.imageOrigin = origin.Listener.Addr().String()
		f.t.Cleanup(f.removeMirroredNames)
		f.must("image", "mirror", "add", "docker.io", "--endpoint", origin.URL)
	}
	const push = `docker tag $1 $2/$1; trap "docker rmi $2/$1" EXIT; docker push -q $2/$1`
	for _, image := range images {
		out, err := exec.Command("sh", "-ec", push, "sh", image, f.imageOrigin).CombinedOutput()
		if err != nil {
			f.t.Fatalf("cannot push %s: %v\n%s", image, err, out)
		}
	}
}

// removeMirroredNames keeps the next test on this engine from taking the test images for a registry's.
func (f *fleet) removeMirroredNames() {
	const remove = `docker images --quiet | xargs docker image inspect --format '{{join .RepoDigests "\n"}}' |
		grep -F /` + mirrorref.Namespace + `/docker.io/slipway-test/ | sort -u | xargs -r docker rmi`
	out, err := exec.Command("sh", "-c", remove).CombinedOutput()
	if err != nil {
		f.t.Errorf("cannot remove the mirror's names: %v\n%s", err, out)
	}
}
