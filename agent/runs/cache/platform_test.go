package cache

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestInstalledPackagesStayOnTheirPlatform(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{ci.CacheSnapshot, ci.CacheExclusive} {
		t.Run(mode, func(t *testing.T) {
			f := newFleet(t, "x86", "x86-new", "arm", "arm-new")
			spec := ci.CacheSpec{Path: "deps", Key: "deps-1", Restore: []string{"deps-"}, Mode: mode, Remote: true}
			r := f.submit(spec, "install", "cross", "test install cross")
			f.pass(r, "install", "x86", writes(t, "for x86"))
			f.pass(r, "cross", "arm", func(dir string) {
				expects(t, "")(dir)
				writes(t, "for arm")(dir)
			})
			f.pass(r, "test", "x86", expects(t, "for x86"))

			spec.Key = "deps-2"
			f.pass(f.submit(spec, "s"), "s", "arm-new", expects(t, "for arm"))
			f.pass(f.submit(spec, "s"), "s", "x86-new", expects(t, "for x86"))
		})
	}
}

func TestDownloadsCrossPlatforms(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "x86", "arm")
	spec := ci.CacheSpec{Path: "downloads", Key: "downloads", Mode: ci.CacheShared, Remote: true}
	f.pass(f.submit(spec, "s"), "s", "x86", writes(t, "downloaded"))
	f.pass(f.submit(spec, "s"), "s", "arm", expects(t, "downloaded"))
}
