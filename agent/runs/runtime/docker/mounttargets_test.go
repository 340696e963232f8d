package docker_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// The engine must accept the copies into a container whose mounts lie below the image's links, as in Debian.
func TestMountsBelowLinksReceiveFiles(t *testing.T) {
	testkit.Integration(t)
	line := usePrivateCA(t)
	image := derive(t, "RUN rm -rf /var/run /var/lock && mkdir -p /run/lock /home/user && echo kept >/home/user/settings"+
		" && ln -s /run /var/run && ln -s /var/run/lock /var/lock && ln -s /nowhere /dangling")
	source := t.TempDir()
	err := os.WriteFile(filepath.Join(source, "file"), []byte("mounted\n"), 0o644)
	if err != nil {
		t.Fatal(err)
	}
	r := open(t, pooled(0))
	for range 2 { // the second step finds the image's links in memory
		h := prepare(t, r, runtime.Spec{
			Image: image,
			Mounts: []runtime.Mount{
				{Source: filepath.Join(source, "file"), Target: "/var/run/file"},
				{Source: source, Target: "/var/lock/new/directory"},
				{Source: source, Target: "/dangling/directory"},
			},
			Replaced: []runtime.Mount{{Source: t.TempDir(), Target: "/home/user"}},
			Script: `for file in /var/run/file /var/lock/new/directory/file /dangling/directory/file; do grep mounted $file; done
				grep kept /home/user/settings; grep -q ` + line + ` "$SSL_CERT_FILE"`,
		})
		err = r.Start(t.Context(), h)
		if err != nil {
			t.Fatal(err)
		}
		exit, err := r.Wait(t.Context(), h)
		if err != nil || exit.Code != 0 {
			t.Errorf("the step lacks a mount or a copied file: %+v, %v", exit, err)
		}
	}
}
