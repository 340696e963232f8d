package docker

import (
	"testing"

	"github.com/docker/docker/api/types/system"
)

func TestImagesRoot(t *testing.T) {
	t.Parallel()
	overlay := [][2]string{{"Backing Filesystem", "extfs"}, {"Supports d_type", "true"}}
	snapshotter := [][2]string{{"driver-type", "io.containerd.snapshotter.v1"}}
	at := func(address string) *system.ContainerdInfo { return &system.ContainerdInfo{Address: address} }
	for name, tt := range map[string]struct {
		status     [][2]string
		containerd *system.ContainerdInfo
		config     string
		want       string
	}{
		"a graph driver":                {overlay, at("/run/containerd/containerd.sock"), "", "/data/docker"},
		"the system's containerd":       {snapshotter, at("/run/containerd/containerd.sock"), "", "/var/lib/containerd"},
		"the same by another name":      {snapshotter, at("/var/run/containerd/containerd.sock"), "", "/var/lib/containerd"},
		"an engine that does not say":   {snapshotter, nil, "", "/var/lib/containerd"},
		"the engine's own":              {snapshotter, at("/var/run/docker/containerd/containerd.sock"), "root = '/mnt'", "/data/docker"},
		"that of a rootless engine":     {snapshotter, at("/run/user/1000/docker/containerd/containerd.sock"), "", "/data/docker"},
		"the system's, moved":           {snapshotter, at("/run/containerd/containerd.sock"), "version = 3\nroot = '/mnt/containerd'\n", "/mnt/containerd"},
		"the system's, as packages are": {snapshotter, at("/run/containerd/containerd.sock"), "disabled_plugins = [\"cri\"]\n#root = \"/mnt\"\n[plugins.x]\n  root = \"/x\"\n", "/var/lib/containerd"},
	} {
		info := system.Info{DockerRootDir: "/data/docker", DriverStatus: tt.status, Containerd: tt.containerd}
		if got := imagesRoot(info, []byte(tt.config)); got != tt.want {
			t.Errorf("%s: %s, want %s", name, got, tt.want)
		}
	}
}
