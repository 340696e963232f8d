package actioncache

import (
	"archive/tar"
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
)

// pack returns an archive of entries such as "name=content" and "link>target".
func pack(t *testing.T, entries ...string) []byte {
	var out bytes.Buffer
	z, _ := zstd.NewWriter(&out, zstd.WithEncoderConcurrency(1))
	archive := tar.NewWriter(z)
	for _, entry := range entries {
		name, content, _ := strings.Cut(entry, "=")
		h := &tar.Header{Name: name, Size: int64(len(content))}
		if link, target, ok := strings.Cut(name, ">"); ok {
			h = &tar.Header{Name: link, Typeflag: tar.TypeSymlink, Linkname: target}
		}
		if err := archive.WriteHeader(h); err != nil {
			t.Fatal(err)
		}
		_, _ = io.WriteString(archive, content)
	}
	archive.Close()
	z.Close()
	return out.Bytes()
}

// extracted returns the concatenated files of an archive after the edits.
func extracted(t *testing.T, archive []byte, e edits, names ...string) (text string) {
	t.Helper()
	dir := t.TempDir()
	if err := extract(bytes.NewReader(archive), dir, e); err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		data, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		text += string(data)
	}
	return text
}

func TestLinksWorkButLeadNoWriteOutside(t *testing.T) {
	t.Parallel()
	if got := extracted(t, pack(t, "LICENSE=mit", "alias>image", "image/LICENSE>../LICENSE"), edits{}, "alias/LICENSE"); got != "mit" {
		t.Errorf("got %q through the links", got)
	}
	parent := t.TempDir()
	err := extract(bytes.NewReader(pack(t, "out>..", "out/file=x")), filepath.Join(parent, "action"), edits{})
	if _, missing := os.Stat(filepath.Join(parent, "file")); err == nil || missing == nil {
		t.Errorf("a file behind a link to the parent: %v, %v", err, missing)
	}
}

func TestOnlyCheckoutGetsThePrologue(t *testing.T) {
	t.Parallel()
	archive := pack(t, "dist/index.js=main()", "dist/other.js=other()")
	for _, checkout := range []*jobendpoint.Checkout{nil, {Roots: []string{"https://git.example/"}}} {
		got := extracted(t, archive, edits{checkout: checkout}, "dist/index.js", "dist/other.js")
		if strings.Contains(got, "insteadOf=https://git.example/") != (checkout != nil) || strings.Contains(got, "\n") ||
			!strings.HasSuffix(got, "main()other()") {
			t.Errorf("got %s", got)
		}
	}
	if err := extract(bytes.NewReader(archive[:len(archive)/2]), t.TempDir(), edits{}); err == nil || isRefusal(err) {
		t.Errorf("a truncated download gives %v, and must be tried again", err)
	}
}

func TestSetupActionsSendNoTokenToGitHub(t *testing.T) {
	t.Parallel()
	got := extracted(t, pack(t, "action.yml=default: ${{ "+tokenIfValid+" }}"), edits{}, "action.yml")
	if got != "default: ${{ '' }}" {
		t.Errorf("got %s", got)
	}
}

func TestStepWithItsOwnTokenGoesToTheForge(t *testing.T) {
	t.Parallel()
	for variables, direct := range map[string]bool{
		"GITHUB_TOKEN=job": false, "GH_TOKEN=ghp_own": true, "INPUT_TOKEN=for-codecov GITHUB_TOKEN=job": false,
		"INPUT_GITHUB-TOKEN=github_pat_own INPUT_TOKEN=job GITHUB_TOKEN=job": true, "INPUT_TOKEN=job GH_TOKEN=ghp_own": false,
	} {
		env := map[string]string{}
		for _, variable := range strings.Fields(variables) {
			name, value, _ := strings.Cut(variable, "=")
			env[name] = value
		}
		if UseOwnToken(env, "job", "https://git.example/api/v3"); (env["GITHUB_GRAPHQL_URL"] == "https://git.example/api/graphql") != direct {
			t.Errorf("%s gives %v", variables, env)
		}
	}
}
