package toolclient

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// ReasonFile returns the file in Config.Scratch that says what keeps a tool from its cache. It is empty if the init found nothing.
func ReasonFile(scratch, tool string) string { return filepath.Join(scratch, tool+".unused") }

// obstacle returns the content of the ReasonFile of a configured tool.
func (s *setup) obstacle(tool string) string {
	switch {
	case tool == "go":
		return outdatedGo(s.find("go"))
	case tool == "sccache" && s.find("sccache") == "":
		return "sccache was not on PATH when the step started; a script that installs it must set RUSTC_WRAPPER, and use a build with WebDAV"
	}
	return ""
}

// outdatedGo describes a go command that ignores GOCACHEPROG, and returns "" for any other.
func outdatedGo(program string) string {
	version, _ := os.ReadFile(filepath.Join(program, "../../VERSION")) // without it, the version is unknown
	digits, _, _ := strings.Cut(strings.TrimPrefix(string(version), "go1."), ".")
	minor, err := strconv.Atoi(digits)
	if err != nil || minor >= 24 {
		return ""
	}
	return "it needs Go 1.24, and the step has Go 1." + digits
}

// LikelyReason says why a tool with an empty ReasonFile has sent no request.
func LikelyReason(tool string, withTurbo bool) (reason string) {
	var variables string
	switch tool {
	case "bazel":
		reason = "Bazel executed no cacheable action, or ran without --bazelrc=$SLIPWAY_BAZELRC, which a process step needs before Bazel 9"
		variables = "BAZELRC"
	case "go":
		reason = "no go command of version 1.24 or later built anything with the step's GOCACHEPROG"
		variables = "GOCACHEPROG"
	case "gradle":
		reason = "Gradle executed no cacheable task, or ran with --no-build-cache, another GRADLE_USER_HOME, or other GRADLE_OPTS and no --build-cache"
		variables = "GRADLE_* and SLIPWAY_GRADLE_CACHE"
	case "nx":
		reason = "Nx ran no cacheable task, is older than 20.8, uses Nx Cloud, or was told to skip its cache"
	case "sccache":
		reason = "sccache saw no cacheable compilation; Cargo's debug builds need CARGO_INCREMENTAL=0, and C compilers need sccache as their launcher"
		variables = "RUSTC_WRAPPER and SCCACHE_*"
	case "turbo":
		reason = "Turborepo ran no cacheable task, or its flags or turbo.json turn the remote cache off"
	}
	if withTurbo && variables != "" {
		reason += "; Turborepo's tasks get " + variables + " only through globalPassThroughEnv"
	}
	return reason
}
