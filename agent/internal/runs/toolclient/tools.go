package toolclient

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
)

// tool says how to point a tool at its cache.
type tool struct {
	// conflicts are the variables with which a step selects another cache.
	conflicts []string
	configure func(s *setup, url string) error
	// unused says when the tool sends no request, and variables what it needs if another tool starts it.
	unused, variables string
}

var tools = map[string]tool{
	"bazel": {
		configure: configureBazel, variables: "BAZELRC",
		unused: "Bazel executed no cacheable action, or ran without --bazelrc=$SLIPWAY_BAZELRC, which a process step needs before Bazel 9",
	},
	"go": {
		conflicts: []string{"GOCACHEPROG"}, configure: configureGo, variables: "GOCACHEPROG",
		unused: "no go command of version 1.24 or later built anything with the step's GOCACHEPROG",
	},
	"gradle": {
		configure: configureGradle, variables: "GRADLE_* and SLIPWAY_GRADLE_CACHE",
		unused: "Gradle executed no cacheable task, or ran with --no-build-cache, another GRADLE_USER_HOME, or other GRADLE_OPTS and no --build-cache",
	},
	"nx": {
		conflicts: []string{"NX_SELF_HOSTED_REMOTE_CACHE_SERVER"}, configure: configureNx,
		unused: "Nx ran no cacheable task, is older than 20.8, uses Nx Cloud, or was told to skip its cache",
	},
	"sccache": {
		conflicts: []string{
			"SCCACHE_WEBDAV_ENDPOINT", "SCCACHE_BUCKET", "SCCACHE_GCS_BUCKET", "SCCACHE_AZURE_BLOB_CONTAINER",
			"SCCACHE_REDIS", "SCCACHE_REDIS_ENDPOINT", "SCCACHE_MEMCACHED_ENDPOINT",
		},
		configure: configureSccache, variables: "RUSTC_WRAPPER and SCCACHE_*",
		unused: "sccache saw no cacheable compilation; Cargo's debug builds need CARGO_INCREMENTAL=0, and C compilers need sccache as their launcher",
	},
	"turbo": {
		conflicts: []string{"TURBO_API", "TURBO_TOKEN"}, configure: configureTurbo,
		unused: "Turborepo ran no cacheable task, or its flags or turbo.json turn the remote cache off",
	},
}

// outdatedGo returns the version of a go command that ignores GOCACHEPROG, and otherwise "".
func outdatedGo(program string) string {
	program, _ = filepath.EvalSymlinks(program)                        // the version is then unknown
	version, _ := os.ReadFile(filepath.Join(program, "../../VERSION")) // likewise
	var minor int
	_, err := fmt.Sscanf(string(version), "go1.%d", &minor)
	if err != nil || minor >= 24 {
		return ""
	}
	return "Go 1." + strconv.Itoa(minor)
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
	s.keepLocalCacheInStep("TURBO_CACHE_DIR")
	return nil
}

func configureNx(s *setup, url string) error {
	s.set("NX_SELF_HOSTED_REMOTE_CACHE_SERVER", url)
	s.keepLocalCacheInStep("NX_CACHE_DIRECTORY")
	s.keepLocalCacheInStep("NX_WORKSPACE_DATA_DIRECTORY")
	return nil
}

// configureSccache gives the step a server of its own. A shared one would write with another step's trust level.
func configureSccache(s *setup, url string) error {
	program := s.find("sccache")
	if program != "" && s.lacksWebDAV(program) {
		return fmt.Errorf("%s was built without WebDAV, as Debian's and Ubuntu's are; install a release of the sccache project", program)
	}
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
	if program != "" {
		s.setDefault("RUSTC_WRAPPER", "sccache")
	}
	return nil
}

// lacksWebDAV reads the list of features in sccache's help. Not every build with WebDAV lists it.
func (s *setup) lacksWebDAV(program string) bool {
	help := exec.Command(program, "--help")
	help.Env = s.Env
	help.Dir = s.Dir
	text, _ := help.Output() // the step reports a broken program
	words := strings.Join(strings.Fields(string(text)), " ")
	if strings.Contains(words, "WebDAV:") {
		return strings.Contains(words, "WebDAV: false")
	}
	_, features, listed := strings.Cut(words, "Enabled features:")
	return listed && strings.Contains(features, "false")
}

// configureBazel downloads all outputs, because an output that is evicted before a later download fails the build.
// It turns off the local action cache, through which an output base that outlasts the step would replay results.
func configureBazel(s *setup, url string) error {
	path := filepath.Join(s.Scratch, "bazelrc")
	err := writeFile(path, "build --remote_cache="+url+" --remote_download_outputs=all --nouse_action_cache\n")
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
