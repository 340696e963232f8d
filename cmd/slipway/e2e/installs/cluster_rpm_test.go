//go:build e2e && chaos

package installs

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// TestE2EPackagesRPM is TestE2EPackages with the .rpm, by rpm itself: what it calls the
// package's scripts with is not what dpkg does.
//
//test:suite drills
func TestE2EPackagesRPM(t *testing.T) {
	needs.Program(t, "rpm")
	h := newHost(t)
	installs(t, h, "rpm", strings.NewReplacer(
		"apt-get install -y ./slipway_*.deb", "rpm --install --nodeps ./slipway_*.rpm",
		"apt-get install -y ./newer/slipway_*.deb", "rpm --upgrade --nodeps ./newer/slipway_*.rpm",
	).Replace)
	h.must("rpm --erase --nodeps slipway; ! systemctl is-active slipway-agent slipway-coordinator; test -d /var/lib/slipway/coordinator; ! test -e /usr/bin/slipway")
}
