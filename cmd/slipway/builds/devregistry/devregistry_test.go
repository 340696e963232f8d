package devregistry

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/validate"
)

// The registry of 0.8.0 has written testdata/released. It has these images, and the index many:v1, whose only image was
// pushed again after it.
const (
	replaced = "sha256:9b3b5a26e494970f50aec7a4c30447cca03c55090e894e529e40277d4097396a" // the first team/app:v1
	tagged   = "sha256:252dad324c9f19089d2e32a0bd77a53d0b582c8e58cb1665c0073a0ab192a8d8" // the second team/app:v1
	untagged = "sha256:084e7afbb48e25de4abdc9d56db25e1c644d87dd8631464382ea6beadcddea9a" // team/app:gone, whose tag was deleted
)

var quiet = slog.New(slog.DiscardHandler)

func TestExport(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	err := os.CopyFS(dir, os.DirFS("testdata/released"))
	if err != nil {
		t.Fatal(err)
	}
	journal := filepath.Join(dir, "manifests.jsonl")
	complete, err := os.ReadFile(journal)
	if err == nil {
		err = os.WriteFile(journal, append(complete, `{"repo":"cut short by a cra`...), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	target := registry.New(registry.Logger(slog.NewLogLogger(quiet.Handler(), slog.LevelDebug)))
	for range 2 {
		err = Export(t.Context(), dir, target, quiet)
		if err != nil {
			t.Fatal(err)
		}
	}

	server := httptest.NewServer(target)
	defer server.Close()
	transport := remote.WithTransport(server.Client().Transport)
	ref := func(text string) name.Reference {
		r, err := name.ParseReference(server.Listener.Addr().String() + "/" + text)
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	for from, want := range map[string]string{"team/app:v1": tagged, "team/app@" + replaced: replaced, "team/app@" + untagged: untagged} {
		image, err := remote.Image(ref(from), transport)
		if err == nil {
			err = validate.Image(image)
		}
		if err != nil {
			t.Fatalf("%s: %v", from, err)
		}
		digest, err := image.Digest()
		if err != nil || digest.String() != want {
			t.Errorf("%s is %s, want %s: %v", from, digest, want, err)
		}
	}
	tags, err := remote.List(ref("team/app").Context(), transport)
	if err != nil || !slices.Equal(tags, []string{"v1"}) {
		t.Errorf("the tags are %q: %v", tags, err)
	}
	_, err = remote.Index(ref("many:v1"), transport)
	if err != nil {
		t.Errorf("the index: %v", err)
	}
}

func TestBadJournalIsAnError(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	err := os.WriteFile(filepath.Join(dir, "manifests.jsonl"), []byte("not json\n"), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	err = Export(t.Context(), dir, http.NotFoundHandler(), quiet)
	if err == nil || !strings.Contains(err.Error(), "journal in "+dir) {
		t.Errorf("got %v", err)
	}
}

// A page of another site, whose name leads here, is refused.
func TestOtherNamesAreRefused(t *testing.T) {
	t.Parallel()
	guarded := LoopbackOnly(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	for host, want := range map[string]int{"evil.example": http.StatusForbidden, "localhost": http.StatusOK, "127.0.0.1:5000": http.StatusOK} {
		w := httptest.NewRecorder()
		guarded.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+host+"/v2/", nil))
		if w.Code != want {
			t.Errorf("%s: got %d, want %d", host, w.Code, want)
		}
	}
}
