package buildjob

import (
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/platform"
)

// CachePrefix begins the tags of layer caches.
const CachePrefix = "cache-"

const (
	// MergedCacheType is the artifact type of the index through which one build imports several caches.
	// It only points at their layers, and does not keep them in the registry.
	MergedCacheType = "application/vnd.slipway.merged-cache.v1"
	// CacheConfigType is the media type of the blob with the records of such an index.
	CacheConfigType = "application/vnd.buildkit.cacheconfig.v0"
)

// CacheTag returns the tag that a run writes for a stage, or for the image if stage is empty.
func CacheTag(trust ci.Trust, arch, stage string) string {
	switch {
	case trust == ci.TrustUntrusted:
		return "build"
	case stage == "":
		return CachePrefix + trust.String() + archSuffix(arch)
	default:
		return CachePrefix + trust.String() + archSuffix(arch) + "-" + stage
	}
}

// archSuffix separates the layer caches of architectures. That of amd64 has the names from before there were others.
func archSuffix(arch string) string {
	if arch == platform.AMD64 {
		return ""
	}
	return "." + arch
}

// ReadableCaches returns the trust levels whose caches a run may import.
func ReadableCaches(trust ci.Trust) []ci.Trust {
	switch trust {
	case ci.TrustProtected:
		return []ci.Trust{ci.TrustProtected}
	case ci.TrustMember:
		return []ci.Trust{ci.TrustMember, ci.TrustProtected}
	default:
		return nil
	}
}

// LastTag returns the tag that keeps a repository's last image on the engine that has built it.
func LastTag(trust ci.Trust, arch string) string { return "last-" + trust.String() + archSuffix(arch) }
