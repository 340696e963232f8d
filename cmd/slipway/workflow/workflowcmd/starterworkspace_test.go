package workflowcmd

import (
	"errors"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

func TestInitKeepsIgnoredOutput(t *testing.T) {
	needs.Program(t, "git")
	const key = "workspace: incremental"
	cargo := func(more tree) tree {
		files := tree{"Cargo.toml": "", "src/a.rs": "#[test]"}
		maps.Copy(files, more)
		return files
	}
	cached := []string{"!" + key, "CARGO_TARGET_DIR", "CARGO_BUILD_BUILD_DIR: /cache/cargo-target"}
	for name, c := range map[string]struct {
		files tree
		// dir is where init runs. want has texts of the workflow, or after a ! texts that it must not have.
		dir  string
		want []string
	}{
		"Cargo":                     {files: cargo(tree{".gitignore": "/target"}), want: []string{key, "/cache/cargo\n", `BUILD_DIR: "{workspace-root}/target"`, "!cargo-target", "!snapshot", "!needs"}},
		"a pattern for directories": {files: cargo(tree{".gitignore": "target/"}), want: []string{key}},
		"a pattern for contents":    {files: cargo(tree{".gitignore": "target/*"}), want: []string{key}},
		"nothing ignored":           {files: cargo(nil), want: cached},
		"a negated pattern":         {files: cargo(tree{".gitignore": "target/*\n!target/**"}), want: cached},
		"a pattern of the clone":    {files: cargo(tree{".git/info/exclude": "target"}), want: cached},
		"a pattern of the user":     {files: cargo(tree{".git/config": "[core]\nexcludesFile = own/.gitignore", "own/.gitignore": "target"}), want: cached},
		"another target directory":  {files: cargo(tree{".gitignore": "target", ".cargo/config.toml": "build.target-dir = 'out'"}), want: cached},
		"in a subdirectory":         {files: tree{".gitignore": "/api/target", "api/Cargo.toml": "", "api/a.rs": "#[test]"}, dir: "api", want: []string{key}},
		"ignored only at the top":   {files: tree{".gitignore": "/target", "api/Cargo.toml": "", "api/a.rs": "#[test]"}, want: cached},
		"npm": {
			files: tree{".gitignore": "node_modules", "package.json": nodeTests, "package-lock.json": ""},
			want:  []string{key, "npm ci", "npm install --no-save", "/cache/npm"},
		},
		"pnpm":                   {files: tree{".gitignore": "node_modules", "package.json": nodeTests, "pnpm-lock.yaml": ""}, want: []string{key, "/cache/pnpm"}},
		"Composer":               {files: tree{".gitignore": "vendor", "composer.json": "{}", "tests/ATest.php": ""}, want: []string{key}},
		"Yarn 1 with a snapshot": {files: tree{".gitignore": "node_modules", "package.json": nodeTests, "yarn.lock": ""}, want: []string{"!" + key, "snapshot"}},
		"Go":                     {files: tree{".gitignore": "bin", "go.mod": "", "a_test.go": ""}, want: []string{"!" + key}},
		"two projects": {
			files: cargo(tree{".gitignore": "target\nnode_modules", "web/package.json": nodeTests}),
			want:  []string{key, "needs: []"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			err := exec.CommandContext(t.Context(), "git", "init", "-q", "-b", "trunk").Run()
			for file, text := range c.files {
				err = errors.Join(err, os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), 0o644))
			}
			if err != nil {
				t.Fatal(err)
			}
			t.Chdir("./" + c.dir)
			var out strings.Builder
			err = initProject(t.Context(), &cli.Env{Out: &out, Err: &out, Output: "table"}, initOptions{workflowOnly: true})
			workflow, readErr := os.ReadFile(workflowPath)
			if err != nil || readErr != nil {
				t.Fatal(err, readErr)
			}
			checkStarter(t, string(workflow), "", true)
			for _, want := range c.want {
				text, unwanted := strings.CutPrefix(want, "!")
				if strings.Contains(string(workflow), text) == unwanted {
					t.Errorf("want %q:\n%s", want, workflow)
				}
			}
		})
	}
}
