package docker

import (
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
)

// A container has enough shared memory, and can read its mounts under SELinux.
func TestHostConfig(t *testing.T) {
	t.Parallel()
	for _, confined := range []bool{false, true} {
		r := &Runtime{}
		r.selinux.Store(confined)
		_, host := r.containerConfig(runtime.Spec{Attempt: "a"}, localImage{id: "i"}, "", "sandbox")
		if host.ShmSize < 512<<20 || slices.Contains(host.SecurityOpt, "label=disable") != confined {
			t.Errorf("confined %v: %d bytes of shared memory, options %v", confined, host.ShmSize, host.SecurityOpt)
		}
	}
}
