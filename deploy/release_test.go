package deploy

import (
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// releaseSetup creates a release whose binaries print their platform, an installed older version,
// and a PATH with only the programs that the script may use.
const releaseSetup = `
mkdir dist tools 'my bin'
for platform in linux_amd64 linux_arm64 darwin_arm64; do
	name=slipway_1.2.3_$platform
	mkdir $name
	printf '#!/bin/sh\necho %s\n' $platform >$name/slipway
	tar -czf dist/$name.tar.gz $name
done
"$SEAL" dist v1.2.3
(cd dist && sha256sum --check SHA256SUMS)
echo 'echo old' >'my bin/slipway'
for tool in sh awk cat chmod cp curl dirname gzip mkdir mktemp mv rm sha256sum tar tr; do
	ln -s "$(command -v $tool)" tools/
done
machine() {
	printf '#!/bin/sh\n[ $1 = -s ] && echo %s || echo %s\n' "$@" >tools/uname
	chmod +x tools/uname
}
machine Linux x86_64
piped() { PATH=$PWD/tools sh -s -- --dir 'my bin' "$@"; }
install() { curl -fsS "$URL/install.sh" | piped "$@"; }
`

func TestReleaseInstallScript(t *testing.T) {
	t.Parallel()
	needs.Program(t, "curl")
	needs.Program(t, "shasum")
	seal, err := filepath.Abs("release/seal")
	if err != nil {
		t.Fatal(err)
	}
	const archive = "dist/slipway_1.2.3_linux_amd64.tar.gz"
	for name, c := range map[string]struct{ script, output, installed string }{
		"from a server":         {`install --from "$URL/"`, "my bin to your PATH", "linux_amd64"},
		"from the built-in URL": {`"$SEAL" dist v1.2.3 "$URL"; install`, "Installed", "linux_amd64"},
		"from its directory":    {`PATH=$PWD/tools sh dist/install.sh --dir='my bin'`, "Installed", "linux_amd64"},
		"on Arm":                {`machine Linux aarch64; install --from "$URL"`, "Installed", "linux_arm64"},
		"on macOS":              {`machine Darwin arm64; rm tools/sha256sum; ln -s "$(command -v shasum)" tools/; install --from "$URL"`, "Installed", "darwin_arm64"},
		"shadowed":              {`ln -s sh tools/slipway; install --from "$URL"`, "tools/slipway instead", "linux_amd64"},
		"changed archive":       {`echo >>` + archive + `; (cd dist; sha256sum *.gz >SHA256SUMS); install --from "$URL"`, "checksum", "old"},
		"missing archive":       {`rm ` + archive + `; install --from "$URL"`, "cannot fetch", "old"},
		"no checksum program":   {`rm tools/sha256sum; install --from "$URL"`, "install sha256sum or shasum", "old"},
		"unknown platform":      {`machine Linux riscv64; install --from "$URL"`, "no binary for linux_riscv64", "old"},
		"no address":            {`install`, "pass --from URL", "old"},
		"unknown flag":          {`install --form "$URL"`, "unknown argument --form", "old"},
		"truncated script":      {`head -c -4 dist/install.sh | piped --from "$URL"`, "end of file", "old"},
		"quote in the URL":      {`"$SEAL" dist v1.2.3 "$URL/'a"`, "must be the http or https URL", "old"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			server := httptest.NewServer(http.FileServer(http.Dir(filepath.Join(dir, "dist"))))
			defer server.Close()
			cmd := exec.CommandContext(t.Context(), "sh", "-ec", releaseSetup+c.script)
			cmd.Dir = dir
			cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "SEAL=" + seal, "URL=" + server.URL}
			out, err := cmd.CombinedOutput()
			mustFail := c.installed == "old"
			if (err != nil) != mustFail || !strings.Contains(string(out), c.output) {
				t.Errorf("got %v; want failure %t and %q in:\n%s", err, mustFail, c.output, out)
			}
			binary, err := os.ReadFile(filepath.Join(dir, "my bin", "slipway"))
			if err != nil || !strings.Contains(string(binary), "echo "+c.installed) {
				t.Errorf("the installed file is %q, %v; want %s", binary, err, c.installed)
			}
			files, err := os.ReadDir(filepath.Join(dir, "my bin"))
			if err != nil || len(files) != 1 {
				t.Errorf("the directory has %v, %v; want only the binary", files, err)
			}
		})
	}
}
