package toolclient

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// tool says how to point a tool at its cache.
type tool struct {
	// conflicts are the variables with which a step selects another cache.
	conflicts []string
	configure func(s *setup, url string) error
}

var tools = map[string]tool{
	"bazel":  {nil, configureBazel},
	"go":     {[]string{"GOCACHEPROG"}, configureGo},
	"gradle": {nil, configureGradle},
	"nx":     {[]string{"NX_SELF_HOSTED_REMOTE_CACHE_SERVER"}, configureNx},
	"sccache": {[]string{
		"SCCACHE_WEBDAV_ENDPOINT", "SCCACHE_BUCKET", "SCCACHE_GCS_BUCKET", "SCCACHE_AZURE_BLOB_CONTAINER",
		"SCCACHE_REDIS", "SCCACHE_REDIS_ENDPOINT", "SCCACHE_MEMCACHED_ENDPOINT",
	}, configureSccache},
	"turbo": {[]string{"TURBO_API", "TURBO_TOKEN"}, configureTurbo},
}

func configureGo(s *setup, _ string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	// Under this name, the slipway binary acts as the init too.
	helper := filepath.Join(s.Scratch, "slipway-init")
	err = os.Symlink(self, helper)
	if err != nil {
		return err
	}
	words := []string{helper, GoVerb, filepath.Join(s.Sockets, GoSocket), s.Hits, s.Scratch}
	if strings.Contains(strings.Join(words, ""), `"`) {
		return errors.New("the agent's directory has a quotation mark in its path")
	}
	s.set("GOCACHEPROG", `"`+strings.Join(words, `" "`)+`"`)
	s.createGoCacheDir()
	return nil
}

// createGoCacheDir lets `go clean -testcache` work on a new host. That command records its time in GOCACHE,
// and silently does nothing if the directory is missing.
func (s *setup) createGoCacheDir() {
	userCache := cmp.Or(s.get("XDG_CACHE_HOME"), filepath.Join(s.get("HOME"), ".cache"))
	dir := cmp.Or(s.get("GOCACHE"), filepath.Join(userCache, "go-build"))
	_, err := os.Stat(dir)
	if err == nil || !filepath.IsAbs(dir) {
		return
	}
	_ = os.MkdirAll(dir, 0o755) // the go command reports a failure
	if s.OwnHome {
		_ = os.Chmod(dir, 0o777) // the step may change its user
	}
}

func configureTurbo(s *setup, url string) error {
	s.set("TURBO_API", url)
	s.set("TURBO_TOKEN", "slipway") // Turborepo uses no remote cache without a token and a team
	s.setDefault("TURBO_TEAM", "slipway")
	return nil
}

func configureNx(s *setup, url string) error {
	s.set("NX_SELF_HOSTED_REMOTE_CACHE_SERVER", url)
	return nil
}

// configureSccache gives the step a server of its own. A shared one would write with another step's trust level.
func configureSccache(s *setup, url string) error {
	l, err := listenOnLoopback()
	if err != nil {
		return err
	}
	defer l.Close()
	_, port, _ := strings.Cut(l.Addr().String(), ":")
	s.set("SCCACHE_SERVER_PORT", port) // for versions without the next variable
	s.set("SCCACHE_SERVER_UDS", `\x00slipway-sccache-`+s.address)
	s.set("SCCACHE_WEBDAV_ENDPOINT", url)
	s.setDefault("SCCACHE_IGNORE_SERVER_IO_ERROR", "1")
	if s.HasProgram("sccache") {
		s.setDefault("RUSTC_WRAPPER", "sccache")
	}
	return nil
}

// gradleScript does nothing without its variable, because Gradle's home may outlive the step. Gradle would
// not upload what it finds in its local cache.
const gradleScript = `// Written by Slipway for steps with tool_cache: [gradle].
def address = System.getenv('SLIPWAY_GRADLE_CACHE')
if (address) {
    gradle.startParameter.buildCacheEnabled = true
    gradle.settingsEvaluated { settings ->
        settings.buildCache {
            local { enabled = false }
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

// configureBazel downloads all outputs, because an output that is evicted before a later download fails the build.
func configureBazel(s *setup, url string) error {
	path := filepath.Join(s.Scratch, "bazelrc")
	err := writeFile(path, "build --remote_cache="+url+" --remote_download_outputs=all\n")
	if err != nil {
		return err
	}
	s.set("SLIPWAY_BAZELRC", path)
	if s.OwnHome {
		err = importInHome(filepath.Join("/", s.get("HOME"), ".bazelrc"), path)
		if err == nil {
			return nil
		}
	}
	s.set("BAZELRC", strings.TrimSuffix(path+","+s.get("BAZELRC"), ",")) // older versions ignore it
	return nil
}

func importInHome(homeFile, path string) error {
	own, err := os.ReadFile(homeFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return writeFile(homeFile, fmt.Sprintf("try-import %q\n%s", path, own))
}
