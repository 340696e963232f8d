// Package version says what build this is.
package version

import (
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"
)

// next is the release that this source leads to. The Makefile reads this line.
const next = "v0.9.0"

// pseudoVersion matches the time and the commit in the version that Go gives to an untagged commit.
var pseudoVersion = regexp.MustCompile(`[-.](\d{14})-([0-9a-f]{12})(\+dirty)?$`)

// Version is the release, as "v1.2.3". An untagged build is a prerelease of the next one, as "v1.3.0-dev".
// Commit is the revision the binary was built from, ending in "-dirty" when
// the work tree had changes, or "unknown". A release sets them with the
// linker's -X; what it leaves empty is taken from the build info at start, and
// nothing changes them afterwards.
var (
	Version string
	Commit  string
)

func init() {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		info = &debug.BuildInfo{}
	}
	Version, Commit = from(info, Version, Commit)
}

// String returns one line for people: release, commit, Go version and platform.
func String() string {
	hash, dirty := strings.CutSuffix(Commit, dirtyMark)
	hash = hash[:min(12, len(hash))]
	if dirty {
		hash += dirtyMark
	}
	return fmt.Sprintf("%s (%s, %s, %s/%s)", Version, hash, runtime.Version(), runtime.GOOS, runtime.GOARCH)
}

const dirtyMark = "-dirty"

// from puts the linker's words before those of the build info.
func from(info *debug.BuildInfo, linkedVersion, linkedCommit string) (version, commit string) {
	version, commit = linkedVersion, linkedCommit
	moduleVersion, moduleCommit := fromModule(info.Main.Version)
	if version == "" {
		version = moduleVersion
	}
	if commit != "" {
		return version, commit
	}
	commit = moduleCommit
	modified := false
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			commit = s.Value
		case "vcs.modified":
			modified = s.Value == "true"
		}
	}
	switch {
	case commit == "":
		commit = "unknown"
	case modified:
		commit += dirtyMark
	}
	return version, commit
}

// fromModule interprets the version of the main module, which is all that `go install MODULE@VERSION` records.
func fromModule(recorded string) (version, commit string) {
	if recorded == "" || recorded == "(devel)" {
		return next + "-dev", ""
	}
	m := pseudoVersion.FindStringSubmatch(recorded)
	if m == nil {
		return recorded, ""
	}
	return next + "-dev." + m[1], m[2]
}
