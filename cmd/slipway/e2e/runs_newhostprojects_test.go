//go:build e2e

package e2e

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/slipway-ci/slipway/shared/ci"
)

var newHostPackages = flag.String("newhost.packages", "./shared/spec", "Go packages that BenchmarkNewHost vets and tests")

// newHostProject is a part of this repository.
type newHostProject struct {
	name string
	// pack copies the host's toolchain into the current directory, which becomes the step's image.
	pack string
	// A change appends line, with a new number, to file.
	file, line string
	workflow   func(*newHostBench) string
	// plain, if set, times the last change with the plain tools.
	plain func(*newHostBench)
}

const (
	webUI      = "coordinator/web/ui"
	webScript  = webUI + "/src/main.tsx"
	packGoRoot = `cp -rL "$(go env GOROOT)" go; rm -rf go/test; ln -s /go/bin/go bin/go`
	packNode   = `cp -L "$(which node)" bin/; cp -rL "$(dirname "$(realpath "$(which npm)")")/.." npm; ln -s /npm/bin/npm-cli.js bin/npm
		cp -L --parents -t . $(ldd bin/node | grep -o '/[^ ]*') /lib/*-linux-gnu/librt.so.1`
)

func newHostProjects() []newHostProject {
	return []newHostProject{
		{"go", packGoRoot, "shared/spec/workflow_steps.go", "const Change%d = 1", (*newHostBench).goWorkflow, nil},
		{"npm", packNode, webScript, "console.debug(%d);", (*newHostBench).npmWorkflow, nil},
		{"restore-1x", "", "README.md", "%d", restoreWorkflow(30), nil},
		{"restore-10x", "", "README.md", "%d", restoreWorkflow(300), nil},
	}
}

// initWorkflow returns the first step that `slipway init` writes in a directory, with the local image.
func (f *newHostBench) initWorkflow(dir string) string {
	dir = filepath.Join(f.code.dir, dir)
	f.in(dir, "init", "--workflow-only").want(f.b, 0)
	text, err := os.ReadFile(filepath.Join(dir, ".slipway", "workflow.yaml"))
	if err != nil {
		f.b.Fatal(err)
	}
	parts := strings.Split(string(text), "  - id:")
	return regexp.MustCompile(`image: \S+`).ReplaceAllString(parts[0]+"  - id:"+parts[1], "image: "+f.image)
}

// goWorkflow downloads all modules but tests only some packages, because a first run of all would take half an hour.
func (f *newHostBench) goWorkflow() string {
	head, _, _ := strings.Cut(f.initWorkflow("."), "    run:")
	return head + fmt.Sprintf("    run: go mod download && go vet %[1]s && go test %[1]s\n", *newHostPackages)
}

// npmWorkflow builds the pages, because their tests need a browser.
func (f *newHostBench) npmWorkflow() string {
	head, _, _ := strings.Cut(f.initWorkflow(webUI), "    run:")
	head = strings.Replace(head, "workspace: incremental", "workspace: fresh", 1) // BenchmarkPush measures workspaces
	return head + "    run: cd " + webUI + " && npm ci --no-audit && npm run build\n"
}

// restoreWorkflow only has a cache, with some thousand files of 4 KiB.
func restoreWorkflow(thousands int) func(*newHostBench) string {
	return func(*newHostBench) string {
		return fmt.Sprintf(`steps:
  - id: restore
    image: %s
    timeout: 30m
    checkout: false
    cache: { path: /cache, key: files, remote: true }
    run: |
      test -d /cache/1 || for i in $(seq %d); do
        mkdir /cache/$i
        head -c 3032000 /dev/urandom | base64 >/tmp/text
        awk -v dir=/cache/$i '{ file = dir "/" int(NR / 53); print >file; if (NR %% 53 == 52) close(file) }' /tmp/text
      done
`, busybox, thousands)
	}
}

// pushToolchain builds an image from the host's programs and CA certificates, so that no public registry is needed.
// It returns the image's name.
func (f *newHostBench) pushToolchain(repository, pack string) string {
	archive := filepath.Join(f.b.TempDir(), "layer.tar.gz")
	f.shell(`cd "$1"; mkdir -p bin usr root; mkdir -m 1777 tmp; ln -s ../bin usr/bin; cp "$(which busybox)" bin/
		for name in $(busybox --list | grep -vx busybox); do ln -s busybox "bin/$name"; done
		cp -L --parents -t . /etc/ssl/certs/ca-certificates.crt
		eval "$2"; tar -c . | gzip -1 >"$3"`, f.b.TempDir(), pack, archive)
	layer, err := tarball.LayerFromFile(archive)
	if err != nil {
		f.b.Fatal(err)
	}
	image, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{
		OS: "linux", Architecture: runtime.GOARCH, RootFS: v1.RootFS{Type: "layers"},
		Config: v1.Config{
			Env:    []string{"PATH=/bin", "HOME=/root", "NODE_EXTRA_CA_CERTS=/etc/ssl/certs/ca-certificates.crt", "npm_config_update_notifier=false"},
			Labels: map[string]string{"toolchain-of": f.cluster},
		},
	})
	if err == nil {
		image, err = mutate.AppendLayers(image, layer)
	}
	if err != nil {
		f.b.Fatal(err)
	}
	f.pushRecipeImage("default/"+repository+":1", image)
	return ci.RegistryHost + "/default/" + repository + ":1"
}

func (f *newHostBench) removeImage() {
	f.shell(`docker images -q --filter "label=toolchain-of=$1" | sort -u | xargs -r docker rmi -f`, f.cluster)
}
