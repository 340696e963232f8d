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

// GradleScript does nothing without its variable, because Gradle's home may outlive the step. Gradle would
// not upload what it finds in its local cache, and cleans only the one that a build uses.
//
// The address differs in each attempt, and the configuration cache would store that of an HttpBuildCache. The script's
// own client reads it when it is used, in a way that Gradle does not track. An offline build configures again.
const GradleScript = `// Written by Slipway for steps with tool_cache: [gradle].
import org.gradle.caching.*
class Slipway extends org.gradle.caching.configuration.AbstractBuildCache {}
class SlipwayClient implements BuildCacheServiceFactory<Slipway>, BuildCacheService {
    BuildCacheService createBuildCacheService(Slipway c, BuildCacheServiceFactory.Describer d) { d.type('Slipway'); this }
    HttpURLConnection open(BuildCacheKey key) {
        def c = new URI(new ProcessBuilder().environment().SLIPWAY_GRADLE_CACHE + key.hashCode).toURL().openConnection(Proxy.NO_PROXY)
        c.readTimeout = 60000
        c
    }
    boolean load(BuildCacheKey key, BuildCacheEntryReader reader) {
        def c = open(key)
        if (c.responseCode != 200) return false
        def file = java.nio.file.Files.createTempFile('slipway', '').toFile()
        try {
            c.inputStream.withCloseable { file << it }
            if (file.length() < c.contentLengthLong) return false
            file.withInputStream { reader.readFrom(it) }
            true
        } finally { file.delete() }
    }
    void store(BuildCacheKey key, BuildCacheEntryWriter writer) {
        def c = open(key)
        c.requestMethod = 'PUT'
        c.doOutput = true
        c.setFixedLengthStreamingMode(writer.size)
        c.outputStream.withCloseable { writer.writeTo(it) }
        c.responseCode
    }
    void close() {}
}
if (System.getenv('GRADLE_SLIPWAY_CACHE')) {
    gradle.settingsEvaluated { settings ->
        def offline = gradle.startParameter.offline ? new URI(System.getenv('SLIPWAY_GRADLE_CACHE') + '` + GradleOffline + `').toURL().text : ''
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
            registerBuildCacheService(Slipway, SlipwayClient)
            remote(Slipway) {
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
	err := writeFile(filepath.Join(home, "init.d", "slipway-tool-cache.gradle"), s.GradleScript)
	if err != nil {
		return fmt.Errorf("%w; set GRADLE_USER_HOME to a writable directory", err)
	}
	s.set("SLIPWAY_GRADLE_CACHE", url+"/")
	s.set("GRADLE_SLIPWAY_CACHE", "on")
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
