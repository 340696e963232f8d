//go:build e2e

package e2e

import (
	"bufio"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/id"
)

// buildAndTest is the benchmark's work.
const buildAndTest = "export CGO_ENABLED=0 GOFLAGS='-trimpath -buildvcs=false' GOPROXY=off; go build -o app . && go test . ./p/..."

const generatedType = `
type T%[1]d struct {
	Name%[2]x  string
	Count%[2]x map[string]int
}

func (t *T%[1]d) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if err := json.NewDecoder(r.Body).Decode(t); err != nil {
		http.Error(w, fmt.Sprintf("%[2]x: %%v", err), 400)
		return
	}
	var b strings.Builder
	for name, n := range t.Count%[2]x {
		if strings.HasPrefix(name, t.Name%[2]x) && n%%%[2]d > Version {
			fmt.Fprintln(&b, name, n)
		}
	}
	w.Write([]byte(b.String()))
}

func init() { Handlers = append(Handlers, &T%[1]d{}) }
`

// generatedProject returns a program with chains of packages. One chain depends on the package that changedPackage rewrites.
func generatedProject(packages int) map[string]string {
	const chains = 16
	random := rand.New(rand.NewPCG(1, 1))
	files := changedPackage(0)
	files["go.mod"] = "module app\ngo 1.24\n"
	files["main.go"] = "package main\n"
	for p := range packages {
		base := "const Version = 1"
		switch {
		case p == 0:
			base = "import base \"app/p/changed\"\nconst Version = base.Version"
		case p >= chains:
			base = fmt.Sprintf("import base \"app/p/%d\"\nconst Version = base.Version + 1", p-chains)
		}
		var text strings.Builder
		fmt.Fprintf(&text, "package p\nimport (\"encoding/json\"; \"fmt\"; \"net/http\"; \"strings\")\n%s\nvar Handlers []http.Handler\n", base)
		for n := range 150 {
			fmt.Fprintf(&text, generatedType, n, 1+random.Int32N(1<<30))
		}
		files[fmt.Sprintf("p/%d/p.go", p)] = text.String()
		if p%3 == 0 {
			files[fmt.Sprintf("p/%d/p_test.go", p)] = "package p\nimport \"testing\"\nfunc Test(t *testing.T) { if len(Handlers) == 0 { t.Fail() } }\n"
		}
		files["main.go"] += fmt.Sprintf("import _ \"app/p/%d\"\n", p)
	}
	files["main.go"] += "func main() {}\n"
	return files
}

func changedPackage(version int) map[string]string {
	return map[string]string{"p/changed/p.go": fmt.Sprintf("package p\nconst Version = %d\n", version)}
}

// coldBuild returns the GOCACHE and the duration of a build without a cache. It keeps both for later benchmarks.
func coldBuild(b *testing.B, code *repo) (cache string, took time.Duration) {
	root, err := os.UserCacheDir()
	if err != nil {
		b.Fatal(err)
	}
	cache = filepath.Join(root, "slipway", "bench-tool-cache", id.Hash(runtime.Version() + buildAndTest + code.git("rev-parse", "HEAD^{tree}"))[:16])
	text, _ := os.ReadFile(cache + ".time")
	took, err = time.ParseDuration(string(text))
	if err == nil {
		return cache, took
	}
	_ = os.RemoveAll(cache)
	cmd := exec.Command("sh", "-ec", "go telemetry off; "+buildAndTest+" && rm app")
	cmd.Dir = code.dir
	cmd.Env = code.f.environ("GOCACHE=" + cache)
	begun := time.Now()
	out, err := cmd.CombinedOutput()
	took = time.Since(begun)
	if err == nil {
		err = os.WriteFile(cache+".time", []byte(took.String()), 0o644)
	}
	if err != nil {
		b.Fatalf("%v\n%s", err, out)
	}
	return cache, took
}

// replay writes the requests with which the go command would store a GOCACHE. A variant other than 0 has other keys.
func replay(w io.Writer, cache string, variant int) error {
	actions, _ := filepath.Glob(cache + "/*/*-a")
	buffered := bufio.NewWriter(w)
	out := json.NewEncoder(buffered)
	for i, file := range actions {
		var action, output []byte
		text, _ := os.ReadFile(file)
		_, err := fmt.Sscanf(string(text), "v1 %x %x", &action, &output)
		if err != nil {
			return err
		}
		body, err := os.ReadFile(fmt.Sprintf("%s/%x/%x-d", cache, output[:1], output))
		if err != nil {
			return err
		}
		if variant != 0 {
			action = new(sha256.Sum256(fmt.Append(action, variant)))[:]
		}
		_ = out.Encode(map[string]any{"ID": i + 1, "Command": "put", "ActionID": action, "OutputID": output, "BodySize": len(body)})
		if len(body) > 0 {
			_ = out.Encode(body) // Flush has the error
		}
	}
	return buffered.Flush()
}
