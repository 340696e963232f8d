//go:build e2e

package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

func TestE2ENewHostMustExecuteAFile(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	c := newCouncil(t)
	s := c.add("z", 1)
	s.ready()
	f := c.fleet(s)
	work := filepath.Join(f.path("hardened"), "work")
	err := errors.Join(os.MkdirAll(work, 0o755), syscall.Mount("tmpfs", work, "tmpfs", syscall.MS_NOEXEC, "mode=755"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(work, syscall.MNT_DETACH) })
	f.joined("hardened", s.NodeAddr)
	listed := func(text string) func() bool {
		return func() bool { return strings.Contains(c.must(s.URL, "agent", "ls", "-o", "json"), text) }
	}
	c.eventually("the host names its fault", listed("mounted noexec"))
	if err := syscall.Mount("", work, "", syscall.MS_REMOUNT, ""); err != nil {
		t.Fatal(err)
	}
	c.eventually("the repaired host is ready", listed(`"state": "ready"`))
}
