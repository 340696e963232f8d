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
	"time"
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
	words[1] = LintVerb
	s.setDefault("GOLANGCI_LINT_CACHEPROG", `"`+strings.Join(words, `" "`)+`"`)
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
	s.keepLocalCacheInStep("TURBO_CACHE_DIR", filepath.Join(s.Scratch, "turbo"))
	return nil
}

func configureNx(s *setup, url string) error {
	s.set("NX_SELF_HOSTED_REMOTE_CACHE_SERVER", url)
	// Nx refuses a directory outside its workspace if another user can write to a parent. It resolves
	// these from its own root. The name is new, because a directory cache may keep .nx.
	name := strconv.FormatInt(time.Now().UnixNano(), 36)
	s.keepLocalCacheInStep("NX_CACHE_DIRECTORY", ".nx/cache/"+name)
	s.keepLocalCacheInStep("NX_WORKSPACE_DATA_DIRECTORY", ".nx/workspace-data/"+name)
	return nil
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
