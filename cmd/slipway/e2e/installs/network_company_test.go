//go:build e2e

package installs

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// companyPrograms puts the programs of testdata/guest/company.sh into dir.
func companyPrograms(t *testing.T, dir string) {
	t.Helper()
	needs.Program(t, "tinyproxy")
	needs.Program(t, "git-lfs")
	sh(t, ".ci/install/docker-registry")
	registry := needs.Cached(t, "docker-registry/usr/bin/docker-registry", ".ci/install/docker-registry")
	sh(t, fmt.Sprintf("cp $(command -v tinyproxy git-lfs) %s %s", registry, dir))
	sh(t, "CGO_ENABLED=0 go build -o "+dir+" ./cmd/slipway/e2e/installs/testdata/company")
}

// TestE2ECompanyNetwork installs a fleet on a host whose only way out is tinyproxy, with git, a registry and the
// bucket behind a private CA.
//
//test:long
//test:once
func TestE2ECompanyNetwork(t *testing.T) {
	needs.Docker(t)
	needs.Image(t, "slipway-test/actions:latest")
	dir := t.TempDir()
	companyPrograms(t, dir)
	archive := filepath.Join(t.TempDir(), "files.tar")
	sh(t, fmt.Sprintf(`docker save -o %[1]s/image.tar slipway-test/actions:latest
		cp -r cmd/slipway/e2e/installs/testdata/guest %[1]s
		tar -cf %[2]s -C %[1]s .`, dir, archive))
	h := newHost(t)
	h.copy(archive, "/root/files.tar")
	h.copy(filepath.Join(root(t), "bin", "slipway"), "/usr/local/bin/slipway")
	h.must(`ip link add eth0 up type veth peer name eth1; ip link set eth1 up; ip addr add 10.77.0.1/24 dev eth0
		echo 'nameserver 127.0.0.1' >/etc/resolv.conf
		echo '127.0.0.1 localhost' >/etc/hosts
		for name in containerd docker slipway; do
			mkdir -p /srv/disk/$name /var/lib/$name
			mount --bind /srv/disk/$name /var/lib/$name
		done
		tar -xf files.tar --no-overwrite-dir
		systemctl start docker
		docker load -i image.tar`)
	for _, script := range []string{"company.sh", "company-guards.sh"} {
		ctx, cancel := context.WithTimeout(t.Context(), 4*patience)
		out, err := h.command(ctx, "bash /root/guest/"+script).CombinedOutput()
		cancel()
		t.Logf("%s:\n%s", script, out)
		if err != nil {
			t.Fatalf("%s: %v", script, err)
		}
	}
}
