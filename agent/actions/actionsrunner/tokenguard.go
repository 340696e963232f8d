package actionsrunner

import (
	"bytes"
	_ "embed"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// Many actions take github.token by default and send it to github.com, where it is invalid.

// tokenGuard is loaded before each JavaScript action.
//
//go:embed tokenguard.cjs
var tokenGuard []byte

// manifestRedirect follows tokenGuard. It lets setup actions work without a token for github.com.
//
//go:embed manifests.cjs
var manifestRedirect []byte

var configurableAPI = regexp.MustCompile(`GITHUB_API_URL|github\.api_url`)

// bypassesEndpoint reports whether the code of a composite or Docker action names GitHub's API, and
// never reads the address of the job's. tokenGuard cannot reach the requests of these kinds.
func (a *action) bypassesEndpoint() bool {
	if nodeRuntime.MatchString(a.Runs.Using) {
		return false
	}
	bypasses := false
	_ = filepath.WalkDir(a.dir, func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == a.dir {
			return nil // what the runner cannot read, the action cannot run
		}
		if entry.IsDir() && strings.HasPrefix(entry.Name(), ".") {
			return fs.SkipDir
		}
		isCode := slices.Contains([]string{".yml", ".yaml", ".sh", ".bash", ".py", ".rb", ".ps1", ".js", ".go"}, filepath.Ext(name))
		if !isCode || !entry.Type().IsRegular() {
			return nil
		}
		code, _ := os.ReadFile(name)
		if configurableAPI.Match(code) {
			bypasses = false
			return fs.SkipAll
		}
		bypasses = bypasses || bytes.Contains(code, []byte("api.github.com"))
		return nil
	})
	return bypasses
}
