package project

import (
	"fmt"
	"strings"

	"github.com/Masterminds/semver/v3"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
)

// firstPythonMinor is the Python 3 of the first column in firstReleases.
const firstPythonMinor = 9

// firstReleases has a package's first release for each Python from 3.9 to 3.13, or 0 if older ones work too.
// It lists common packages whose older releases do not compile or import on a newer Python.
var firstReleases = map[string]string{
	"aiohttp":       "0 0 3.8.2 3.9 3.10.5",
	"asyncpg":       "0.22 0.24 0.27 0.29 0.30",
	"cffi":          "0 0 0 0 1.17",
	"gevent":        "20.9 21.8 22.8 23.7 24.10",
	"greenlet":      "0.4.17 1.1 1.1.3 3.0 3.1",
	"grpcio":        "0 1.41 1.49.1 1.59 1.66.2",
	"lxml":          "0 0 4.9 4.9.3 5.2",
	"matplotlib":    "3.3.3 3.5 3.6 3.7.3 3.9.2",
	"numpy":         "1.19.3 1.21.2 1.23.2 1.26 2.1",
	"pandas":        "1.1.3 1.3.3 1.5 2.1.1 2.2.3",
	"pillow":        "0 0 0 10.0 10.4",
	"psycopg2":      "0 0 2.9.5 2.9.9 2.9.10",
	"pydantic":      "0 0 0 0 2.8",
	"pydantic-core": "0 0 0 0 2.20",
	"pyyaml":        "0 0 0 6.0.1 6.0.1",
	"scikit-learn":  "0.24 1.0.1 1.1.3 1.3.1 1.5.2",
	"scipy":         "1.5.4 1.7.2 1.9.2 1.11.2 1.14.1",
	"sqlalchemy":    "0 0 0 0 2.0.31",
	"torch":         "1.7.1 1.11 1.13 2.2 2.5",
	"uvloop":        "0.15 0.16 0.17 0.18 0.21",
}

// packagePin matches an exact version in a list of requirements, a TOML lock file, a Pipfile and its lock file.
var packagePin = lazyregexp.New(`(?m)(?:^[ \t]*|["'])([\w-]+)(?:(?:\[[\w, ]*\])? *== *|"\nversion = "| = "==|": \{[^{}]*"version": "==)(\d+(?:\.\d+){0,2})`)

// newestPython returns the newest Python that the pinned packages support, and the pin that sets this limit. Both are empty without one.
func newestPython(s source, manifest string) (version, pin string) {
	text := s.read(s.first("uv.lock", "poetry.lock", "pdm.lock", "Pipfile.lock")) + "\n" + manifest
	for _, file := range s.files {
		if strings.HasPrefix(file, "requirements/") {
			text += "\n" + s.read(file)
		}
	}
	django := submatch(djangoPin, text)
	if djangoPython[django] != "" {
		version = djangoPython[django]
		pin = "Django " + django
	}
	pins := packagePin.FindAllStringSubmatch(text, -1)
	newest := map[string]string{} // a lock file can have one release for each Python
	for _, m := range pins {
		if !olderVersion(m[2], newest[m[1]]) {
			newest[m[1]] = m[2]
		}
	}
	for _, m := range pins {
		name := strings.TrimSuffix(strings.ReplaceAll(strings.ToLower(m[1]), "_", "-"), "-binary")
		for i, first := range strings.Fields(firstReleases[name]) {
			limit := fmt.Sprintf("3.%d", firstPythonMinor+i-1)
			stricter := version == "" || olderVersion(limit, version)
			if stricter && olderVersion(newest[m[1]], first) {
				version = limit
				pin = m[1] + " " + newest[m[1]]
			}
		}
	}
	return version, pin
}

// olderVersion reports whether both versions are valid, and a is the older one.
func olderVersion(a, b string) bool {
	first, errA := semver.NewVersion(a)
	second, errB := semver.NewVersion(b)
	return errA == nil && errB == nil && first.LessThan(second)
}
