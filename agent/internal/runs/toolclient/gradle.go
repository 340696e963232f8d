package toolclient

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// GradleOffline is the request for the name of an offline build's cache, and the directory of such caches in Gradle's home.
const GradleOffline = "slipway-offline"

// gradleScript does nothing without its variable, because Gradle's home may outlive the step. Gradle would
// not upload what it finds in its local cache, and cleans only the one that a build uses.
const gradleScript = `// Written by Slipway for steps with tool_cache: [gradle].
def address = System.getenv('SLIPWAY_GRADLE_CACHE')
if (address) {
    gradle.settingsEvaluated { settings ->
        def offline = gradle.startParameter.offline ? new URI(address + '` + GradleOffline + `').toURL().text : ''
        def offlineDir = new File(gradle.gradleUserHomeDir, '` + GradleOffline + `/' + offline)
        if (offline) {
            offlineDir.setLastModified(System.currentTimeMillis())
            def weekAgo = System.currentTimeMillis() - 7 * 24 * 3600 * 1000
            offlineDir.parentFile.listFiles()?.findAll { it.lastModified() < weekAgo }*.deleteDir()
        }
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
	return nil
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
