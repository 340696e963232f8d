//go:build e2e

package e2e

import (
	"compress/gzip"
	"context"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/rogpeppe/go-internal/txtar"

	"github.com/slipway-ci/slipway/shared/ci"
)

// TestE2ERecipes deploys each project of testdata/recipes as a restricted tenant. An archive starts with the
// responses to check, as lines of PATH STATUS TEXT. Its tests, if it has any, check the result of 6*7.
//
//test:suite recipes
func TestE2ERecipes(t *testing.T) {
	archives, _ := filepath.Glob("testdata/recipes/*.txtar")
	if os.Getenv("SLIPWAY_TOOLCHAINS") == "" || len(archives) == 0 {
		t.Fatal("run `make recipes`")
	}
	fleet := startPageFleet(t)
	fleet.must("tenant", "create", "recipes", "--restricted")
	fleet.pushRecipeImage("recipes/toolchains:1", toolchainsImage(t))
	saved := filepath.Join(t.TempDir(), "postgres.tar")
	docker(t, "save", "--output", saved, "slipway-test/postgres:latest")
	postgres, err := tarball.ImageFromPath(saved, nil)
	if err != nil {
		t.Fatal(err)
	}
	fleet.pushRecipeImage("recipes/postgres:latest", postgres)
	tenant := *fleet
	tenant.token = strings.TrimSpace(fleet.must("token", "create", "--user", "dev", "--role", "admin", "--tenant", "recipes", "--quiet").stdout)
	for _, secret := range []string{"build-token", "rails-secret-key-base"} {
		cmd := tenant.command("secret", "set", secret)
		cmd.Stdin = strings.NewReader("twelve-bytes")
		tenant.finish(cmd).want(t, 0)
	}
	for _, file := range archives {
		example := strings.TrimSuffix(filepath.Base(file), ".txtar")
		t.Run(example, func(t *testing.T) {
			f := tenant
			f.t = t
			deployRecipe(t, &repo{&f, f.path(example)}, file)
		})
	}
}

func deployRecipe(t *testing.T, dir *repo, file string) {
	archive, err := txtar.ParseFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range archive.Files {
		dir.write(map[string]string{f.Name: string(f.Data)})
	}
	dir.f.in(dir.dir, "init").want(t, 0)
	useLocalImages(t, dir.dir)
	deployed := dir.f.in(dir.dir, "up").want(t, 0, " at http://")
	url := regexp.MustCompile(`http://\S+`).FindString(deployed.stdout)
	for line := range strings.Lines(string(archive.Comment)) {
		want := strings.SplitN(strings.TrimSpace(line), " ", 3)
		status, body := responseAt(t, url+want[0])
		if !strings.HasPrefix(status, want[1]) || !strings.Contains(body, want[2]) {
			t.Errorf("want %q, got %s: %s", want, status, body)
		}
	}
	if filepath.Base(dir.dir) == "node" {
		checkDependencyLayer(t, dir)
	}
	checkStarterWorkflow(t, dir, archive)
}

// checkStarterWorkflow requires the generated workflow to pass only if the project has a test, and that passes.
func checkStarterWorkflow(t *testing.T, dir *repo, archive *txtar.Archive) {
	dir.git("init", "-q", "-b", "main")
	dir.commit(nil)
	for _, f := range archive.Files {
		if strings.Contains(string(f.Data), "6*7") {
			dir.f.in(dir.dir, "run", "workflow", "--local", "--follow").want(t, 0)
			dir.write(map[string]string{f.Name: strings.Replace(string(f.Data), "6*7", "6*9", 1)})
		}
	}
	dir.f.in(dir.dir, "run", "workflow", "--local", "--follow").want(t, 1)
}

// checkDependencyLayer requires a change of the source to reuse the layer with the dependencies.
func checkDependencyLayer(t *testing.T, dir *repo) {
	layers := func() []v1.Descriptor {
		shown := dir.f.in(dir.dir, "service", "show", "dev", "-o", "json").stdout
		ref, auth := dir.f.registryName(regexp.MustCompile(`recipes/node@sha256:\w+`).FindString(shown))
		image, err := remote.Image(ref, auth)
		if err != nil {
			t.Fatal(err)
		}
		manifest, err := image.Manifest()
		if err != nil {
			t.Fatal(err)
		}
		return manifest.Layers
	}
	before := layers()
	dir.write(map[string]string{"notes.txt": "changed"})
	dir.f.in(dir.dir, "up").want(t, 0)
	added := slices.DeleteFunc(layers(), func(layer v1.Descriptor) bool {
		return slices.ContainsFunc(before, func(old v1.Descriptor) bool { return old.Digest == layer.Digest })
	})
	if len(added) != 1 || added[0].Size > 50<<10 {
		t.Errorf("want one small layer, got %+v", added)
	}
}

// useLocalImages replaces the names of images in a project's files.
func useLocalImages(t *testing.T, dir string) {
	const registry = ci.RegistryHost + "/recipes/"
	official := regexp.MustCompile(`(?m)(^FROM |--from=)[\w/-]+:\S+`)
	err := filepath.WalkDir(dir, func(file string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		text, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		local := official.ReplaceAllString(string(text), "${1}"+registry+"toolchains:1")
		if filepath.Base(file) == "workflow.yaml" {
			local = regexp.MustCompile(`image: \S+`).ReplaceAllString(local, "image: "+registry+"toolchains:1")
		}
		return os.WriteFile(file, []byte(strings.ReplaceAll(local, "slipway-test/", registry)), 0o644)
	})
	if err != nil {
		t.Fatal(err)
	}
}

// toolchainsImage returns the image of the archive that .ci/install/toolchains has built. pip finds Debian's packages already installed.
func toolchainsImage(t *testing.T) v1.Image {
	layer, err := tarball.LayerFromFile(os.Getenv("SLIPWAY_TOOLCHAINS"), tarball.WithCompressionLevel(gzip.NoCompression))
	if err != nil {
		t.Fatal(err)
	}
	image, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{
		OS: "linux", Architecture: runtime.GOARCH, RootFS: v1.RootFS{Type: "layers"},
		Config: v1.Config{Env: []string{
			"PATH=/usr/local/bin:/opt/node/bin:/usr/sbin:/usr/bin", "NODE_EXTRA_CA_CERTS=/etc/ssl/certs/ca-certificates.crt",
			"PYTHONPATH=/usr/lib/python3/dist-packages", "PIP_NO_INDEX=1",
		}},
	})
	if err == nil {
		image, err = mutate.AppendLayers(image, layer)
	}
	if err != nil {
		t.Fatal(err)
	}
	return image
}

func (f *fleet) registryName(path string) (name.Reference, remote.Option) {
	ref, err := name.ParseReference(strings.TrimPrefix(f.URL, "http://")+"/"+path, name.Insecure)
	if err != nil {
		f.t.Fatal(err)
	}
	return ref, remote.WithAuth(&authn.Basic{Username: "admin", Password: f.token})
}

func (f *fleet) pushRecipeImage(path string, image v1.Image) {
	ref, auth := f.registryName(path)
	if err := remote.Write(ref, image, auth); err != nil {
		f.t.Fatalf("cannot push %s: %v", path, err)
	}
}

// responseAt returns the status and the body at a URL below .localhost.
func responseAt(t *testing.T, url string) (status, body string) {
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		_, port, _ := net.SplitHostPort(address)
		return (&net.Dialer{}).DialContext(ctx, network, "127.0.0.1:"+port)
	}
	res, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: dial}}).Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	return res.Status, string(text)
}
