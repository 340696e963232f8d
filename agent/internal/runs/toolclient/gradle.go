package toolclient

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

const (
	// GradleOffline is the request for the name of an offline build's cache, and the directory of such caches in Gradle's home.
	GradleOffline = "slipway-offline"
	// offlineRetention is how long an unused one is kept.
	offlineRetention = 7 * 24 * time.Hour
)

// gradleScript does nothing without its variable, because Gradle's home may outlive the step. Gradle would
// not upload what it finds in its local cache.
const gradleScript = `// Written by Slipway for steps with tool_cache: [gradle].
def address = System.getenv('SLIPWAY_GRADLE_CACHE')
if (address) {
    gradle.settingsEvaluated { settings ->
        def offline = gradle.startParameter.offline ? new URI(address + '` + GradleOffline + `').toURL().text : ''
        def offlineDir = new File(gradle.gradleUserHomeDir, '` + GradleOffline + `/' + offline)
        offlineDir.setLastModified(System.currentTimeMillis())
        settings.buildCache {
            local {
                enabled = offline != ''
                directory = offlineDir
            }
            remote(HttpBuildCache) {
                url = address
                enabled = true
                push = true
            }
        }
    }
}
`

func configureGradle(s *setup, url string) error {
	home := s.get("GRADLE_USER_HOME")
	switch {
	case home == "":
		home = filepath.Join(s.javaHome(), ".gradle")
	case !filepath.IsAbs(home):
		home = filepath.Join(s.Dir, home)
	}
	err := writeFile(filepath.Join(home, "init.d", "slipway-tool-cache.gradle"), gradleScript)
	if err != nil {
		return fmt.Errorf("%w; set GRADLE_USER_HOME to a writable directory", err)
	}
	s.set("SLIPWAY_GRADLE_CACHE", url+"/")
	// The step's own options come later and win, as does --no-build-cache.
	s.set("GRADLE_OPTS", strings.TrimSpace("-Dorg.gradle.caching=true "+s.get("GRADLE_OPTS")))
	trimOfflineCaches(filepath.Join(home, GradleOffline))
	return nil
}

// trimOfflineCaches is needed because Gradle cleans only the cache that a build uses.
func trimOfflineCaches(dir string) {
	for _, name := range namesIn(dir) {
		info, err := os.Lstat(filepath.Join(dir, name))
		if err == nil && time.Since(info.ModTime()) > offlineRetention {
			_ = os.RemoveAll(filepath.Join(dir, name)) // a later step tries again
		}
	}
}

// javaHome returns Java's user.home, which prefers /etc/passwd to HOME. os/user would need cgo.
func (s *setup) javaHome() string {
	users, _ := os.ReadFile("/etc/passwd") // an image need not have it
	for line := range strings.Lines(string(users)) {
		fields := strings.Split(line, ":")
		if len(fields) == 7 && fields[2] == strconv.Itoa(os.Getuid()) {
			return fields[5]
		}
	}
	return filepath.Join("/", s.get("HOME"))
}
