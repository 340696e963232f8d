//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

// uiDockerfile copies the dependencies from an image, because the benchmark's network has no way out. The layer has the
// files of `npm ci`, and every measured build takes it from the cache.
const uiDockerfile = `ARG REGISTRY=` + ci.RegistryHost + `
FROM $REGISTRY/default/modules:1 AS modules
FROM $REGISTRY/default/toolchain:1 AS build
WORKDIR /app
COPY package.json package-lock.json ./
RUN --mount=from=modules,target=/modules cp -a /modules/node_modules .
COPY . .
RUN npm run build
FROM scratch
COPY --from=build /dist /srv
`

// BenchmarkNewHostBuild is BenchmarkNewHost for a build step, beside a plain pull and build on an empty engine.
func BenchmarkNewHostBuild(b *testing.B) {
	if os.Getenv("SLIPWAY_TEST_HOST") == "" {
		b.Skip("it empties its engine, so it needs that of .ci/test-host")
	}
	p := newHostProject{"dockerfile", packNode, webScript, "console.debug(%d);", (*newHostBench).buildWorkflow, (*newHostBench).plainBuild}
	b.Run(p.name, func(b *testing.B) { startNewHostBench(b).measure(p) })
}

func (f *newHostBench) buildWorkflow() string {
	modules, err := filepath.Abs("../../../" + webUI + "/node_modules")
	if err != nil {
		f.b.Fatal(err)
	}
	f.pushToolchain("modules", "cp -a "+strconv.Quote(modules)+"/. node_modules")
	f.code.write(map[string]string{webUI + "/Dockerfile": uiDockerfile})
	return "steps:\n  - id: image\n    timeout: 30m\n    checkout: { depth: 1 }\n    build: { name: ui, context: " + webUI + " }\n"
}

// plainBuild starts with a running engine and a checkout, and pushes nothing. It pulls the same cached stage.
func (f *newHostBench) plainBuild() {
	config := f.b.TempDir()
	f.shell(`docker --config "$1" login -u any --password-stdin "$2" <"$3"`, config, f.apiHost(), f.TokenFile)
	script := strings.NewReplacer("DIR", config, "CONTEXT", filepath.Join(f.code.dir, webUI)).Replace(`
		cache=$2/default/ui:cache-member-build
		docker --config DIR pull -q "$cache"
		docker --config DIR build --progress plain --provenance=false --build-arg REGISTRY="$2" --cache-from "$cache" -t ui CONTEXT 2>DIR/log`)
	f.plain("build", script, f.apiHost())
	// The dependencies must have come from the cache, and the pages must not.
	f.shell(`cat "$1"; step() { grep -m 1 -F "$2" "$1" | cut -d ' ' -f 1; }
		grep -qx "$(step "$1" 'cp -a') CACHED" "$1"
		grep -q "^$(step "$1" 'npm run build') DONE" "$1"`, filepath.Join(config, "log"))
	f.shell(`docker rmi ui "$1/default/ui:cache-member-build"; docker builder prune -af`, f.apiHost())
}
