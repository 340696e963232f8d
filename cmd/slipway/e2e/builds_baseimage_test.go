//go:build e2e

package e2e

import (
	"path/filepath"
	"strings"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/slipway-ci/slipway/shared/ci"
)

// pushBusybox copies the test image to a tenant's namespace, and returns its reference there.
// A private engine does not see the images of the host's.
func (f *fleet) pushBusybox(tenant string) string {
	f.t.Helper()
	archive := filepath.Join(f.t.TempDir(), "busybox.tar")
	docker(f.t, "save", "--output", archive, busybox)
	image, err := tarball.ImageFromPath(archive, nil)
	if err != nil {
		f.t.Fatal(err)
	}
	path := "/" + tenant + "/busybox:1.37"
	ref, err := name.ParseReference(strings.TrimPrefix(f.URL, "http://")+path, name.Insecure)
	if err == nil {
		err = remote.Write(ref, image, remote.WithAuth(&authn.Basic{Username: "admin", Password: f.token}))
	}
	if err != nil {
		f.t.Fatalf("cannot push the base image: %v", err)
	}
	return ci.RegistryHost + path
}
