package docker

import (
	"regexp"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/system"
)

// containerdConfig is the configuration file of the system's containerd.
const containerdConfig = "/etc/containerd/config.toml"

// containerdRoot matches containerd's top-level root setting. Those of plugins are indented or have
// other names.
var containerdRoot = regexp.MustCompile(`(?m)^root *= *["'](.+)["']`)

// imagesRoot returns the directory of the engine's images, containers and build cache. Newer
// engines store them in containerd. The system's containerd has its own root, while one that the
// engine started uses the engine's data directory.
func imagesRoot(info system.Info, config []byte) string {
	if !usesContainerd(info) {
		return info.DockerRootDir
	}
	// Engines before 27 do not report which containerd they use.
	if c := info.Containerd; c != nil && strings.TrimPrefix(c.Address, "/var") != "/run/containerd/containerd.sock" {
		return info.DockerRootDir
	}
	if set := containerdRoot.FindSubmatch(config); set != nil {
		return string(set[1])
	}
	return "/var/lib/containerd"
}

func usesContainerd(info system.Info) bool {
	return slices.Contains(info.DriverStatus, [2]string{"driver-type", "io.containerd.snapshotter.v1"})
}
