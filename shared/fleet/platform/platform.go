// Package platform decides which CPU architecture a piece of work gets, and which hosts can run an image.
// The scheduler, the scaler's forecast, reused results, hosting and volume moves all use it.
package platform

import (
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// The architectures that Slipway is released for.
const (
	AMD64 = "amd64"
	ARM64 = "arm64"
)

// architectures is the order of preference.
var architectures = []string{AMD64, ARM64, "arm", "riscv64", "ppc64le", "s390x", "loong64"}

// Arch returns the architecture of a host. An operator can override its tag, so a value that names
// no other architecture counts as amd64.
func Arch(a *ci.Agent) string { return normalize(a.Tags[ci.TagArch]) }

func normalize(arch string) string {
	switch {
	case arch == "aarch64":
		return ARM64
	case slices.Contains(architectures, arch):
		return arch
	default:
		return AMD64
	}
}

// Of returns the platform of a host, such as linux/arm64.
func Of(a *ci.Agent) string { return "linux/" + Arch(a) }

// UnlessDefault is Of, but returns "" for ci.DefaultPlatform. Stored data and cache names omit that platform, as they did before there were others.
func UnlessDefault(a *ci.Agent) string {
	if Arch(a) == AMD64 {
		return ""
	}
	return Of(a)
}

// ArchOf returns the architecture of a host's platform.
func ArchOf(platform string) string {
	_, arch, _ := strings.Cut(platform, "/")
	return normalize(arch)
}

// Choose returns the architecture for work that names none, or "" if none is offered. offered reports whether a host or a scaling
// group of an architecture suits the work, whether or not it is busy. preferred, if set, precedes amd64.
func Choose(preferred string, offered func(arch string) bool) string {
	if preferred != "" && offered(preferred) {
		return preferred
	}
	i := slices.IndexFunc(architectures, offered)
	if i < 0 {
		return ""
	}
	return architectures[i]
}

// narrow has the 32-bit platform that each architecture also executes.
var narrow = map[string]string{AMD64: "linux/386", ARM64: "linux/arm"}

// Runs reports whether a host of an architecture can run an image. It is true if the image's platforms are unknown.
func Runs(arch string, image []string) bool {
	return len(image) == 0 || slices.Contains(image, "linux/"+arch) || slices.Contains(image, narrow[arch])
}

const (
	maxPlatforms = 32
	maxName      = 32
)

// List returns the distinct platforms of an image as OS/ARCH, sorted. It omits incomplete names, and those of attestations.
func List(names []string) (list []string) {
	for _, name := range names {
		system, arch, _ := strings.Cut(name, "/")
		complete := system != "" && arch != "" && len(name) <= maxName
		if complete && system != "unknown" {
			list = append(list, name)
		}
	}
	slices.Sort(list)
	list = slices.Compact(list)
	return list[:min(len(list), maxPlatforms)]
}

// MatchesTag reports whether a host has a tag that a step asks for.
func MatchesTag(host map[string]string, name, value string) bool {
	has, ok := host[name]
	return (ok && has == value) || (name == ci.TagArch && value == ci.AnyArch)
}
