package dockerproxy

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/agent/builds/imagenames"
)

// The engine's image "shared" has two platforms, of which the run has pulled one.
func TestSaveOfSeveralImagesOmitsOtherRunsPlatforms(t *testing.T) {
	t.Parallel()
	onEngine := map[string][]string{"shared": {"amd64", "arm64"}, "native": {"amd64"}, "foreign": {"arm64"}}
	idOf := func(name string) string { return fmt.Sprintf("sha256:%064x", name) }
	record := &imagenames.Record{ID: "step", Names: map[string]imagenames.Binding{}, Contents: map[string]imagenames.Content{}}
	inspections := map[string]string{}
	for name, architectures := range onEngine {
		record.Names[name+":1"] = imagenames.Binding{ID: idOf(name)}
		record.Contents[idOf(name)] = imagenames.Content{Platforms: "linux/" + architectures[0]}
		var manifests []string
		for _, arch := range architectures {
			manifests = append(manifests, fmt.Sprintf(`{"Available": true, "Kind": "image", "ImageData": {"Platform": {"os": "linux", "architecture": %q}}}`, arch))
		}
		inspections[name+":1"] = fmt.Sprintf(`{"Id": %q, "Manifests": [%s]}`, idOf(name), strings.Join(manifests, ","))
		inspections[idOf(name)] = inspections[name+":1"]
	}
	records := imagenames.Dir(t.TempDir())
	err := records.Write(record)
	if err != nil {
		t.Fatal(err)
	}
	b, engine := faked(t, Config{Names: &Names{Dir: string(records), Record: record.ID}})
	engine.handle = func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/images/get") {
			_, _ = io.WriteString(w, "saved <"+r.URL.Query().Get("platform")+">")
			return
		}
		_, _ = io.WriteString(w, inspections[path.Base(path.Dir(r.URL.Path))])
	}
	for names, want := range map[string]string{
		"native:1 shared:1":  `"architecture":"amd64"`,
		"native:1 foreign:1": "saved <>",
		"shared:1 foreign:1": "save each one separately",
	} {
		_, got := b.send(http.MethodGet, "/images/get?"+url.Values{"names": strings.Fields(names)}.Encode(), "")
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", names, got, want)
		}
	}
}
