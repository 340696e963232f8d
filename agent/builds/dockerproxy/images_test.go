package dockerproxy

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestImages(t *testing.T) {
	t.Parallel()
	digest := "sha256:" + strings.Repeat("a", 64)
	for name, tt := range map[string]struct {
		method, target, body string
		want                 Images
	}{
		"build":            {http.MethodPost, "/v1.41/build?t=app:1&t=r.example:5000/app:1&rm=1", "", Images{"app:1": "", "r.example:5000/app:1": ""}},
		"BuildKit":         {http.MethodPost, "/build?version=2&t=app:1", "", Images{"app:1": ""}},
		"build, no name":   {http.MethodPost, "/build", "", Images{}},
		"pull":             {http.MethodPost, "/images/create?fromImage=alpine&tag=3", "", Images{"alpine:3": ""}},
		"pull, old form":   {http.MethodPost, "/images/create?fromImage=alpine:3", "", Images{"alpine:3": ""}},
		"pull by digest":   {http.MethodPost, "/images/create?fromImage=alpine&tag=" + digest, "", Images{"alpine@" + digest: ""}},
		"import":           {http.MethodPost, "/v1.41/images/create?fromSrc=-&repo=base&tag=1", "", Images{"base:1": ""}},
		"tag":              {http.MethodPost, "/images/r.example/a/b:1/tag?repo=app&tag=2", "", Images{"app:2": ""}},
		"commit":           {http.MethodPost, "/commit?container=c&repo=app&tag=3", "", Images{"app:3": ""}},
		"commit, no name":  {http.MethodPost, "/commit?container=c", "", Images{}},
		"over another":     {http.MethodPost, "/build?t=db&t=app:1", "", Images{"db": "sha256:1", "app:1": ""}},
		"container":        {http.MethodPost, "/v1.41/containers/create?name=x", `{"image":"db:1"}`, Images{"db:1": ""}},
		"network":          {http.MethodPost, "/networks/create", `{"Name":"n","Image":"db:1"}`, Images{}},
		"a look":           {http.MethodGet, "/images/app/json?repo=app", "", Images{}},
		"push":             {http.MethodPost, "/images/app/push?tag=1", "", Images{}},
		"too long":         {http.MethodPost, "/build?t=app:1&t=" + strings.Repeat("a", maxImageName+1), "", Images{"app:1": ""}},
		"more than enough": {http.MethodPost, "/build?" + strings.Repeat("t=app:1&", 2000), "", Images{"app:1": ""}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, _ := faked(t, Config{})
			b.send(tt.method, tt.target, tt.body)
			if diff := cmp.Diff(tt.want, b.Proxy.Images()); diff != "" {
				t.Errorf("(-want +got)\n%s", diff)
			}
		})
	}
}

// A container's image counts as used, whether or not the step built it.
func TestImageOfAContainer(t *testing.T) {
	t.Parallel()
	b, _ := faked(t, Config{})
	for _, made := range []Images{{"db": "sha256:1"}, {"db": ""}, {"db": ""}} {
		b.send(http.MethodPost, "/build?t=db", "")
		if diff := cmp.Diff(made, b.Proxy.Images()); diff != "" {
			t.Errorf("(-want +got)\n%s", diff)
		}
		b.send(http.MethodPost, "/containers/create", `{"Image":"db"}`)
	}
	b.send(http.MethodPost, "/containers/create", `{"Image":"only-used"}`)
	if diff := cmp.Diff(Images{"db": "sha256:1"}, b.Proxy.NamedImages()); diff != "" {
		t.Errorf("named (-want +got)\n%s", diff)
	}
}

// The names of loaded images appear only in the response, which is relayed unchanged.
func TestImagesLoaded(t *testing.T) {
	t.Parallel()
	b, f := faked(t, Config{})
	id := "sha256:" + strings.Repeat("a", 64)
	answer := `{"status":"Loading layer","progress":"` + strings.Repeat("=", 10<<10) + "\"}\r\n" +
		`{"stream":"Loaded image: r.example:5000/app:1\n"}` + "\r\n" + `{"stream":"Loaded image ID: ` + id + `\n"}` + "\r\n" +
		`{"errorDetail":{"message":"Loaded image: none"},"error":"Loaded image: none"}` + "\r\n"
	f.handle = func(w http.ResponseWriter, _ *http.Request) {
		for part := range slices.Chunk([]byte(answer), 7) {
			_, _ = w.Write(part)
			_ = http.NewResponseController(w).Flush()
		}
	}
	if _, got := b.send(http.MethodPost, "/v1.41/images/load?quiet=0", "an archive"); got != answer {
		t.Errorf("the answer is\n%s", got)
	}
	if diff := cmp.Diff(Images{"r.example:5000/app:1": "", id: ""}, b.Proxy.Images()); diff != "" {
		t.Errorf("(-want +got)\n%s", diff)
	}
}

func TestImagesAreBounded(t *testing.T) {
	t.Parallel()
	i := images{names: Images{}}
	for n := range 2 * maxImages {
		i.note(fmt.Sprint("app:", n), "")
	}
	if len(i.names) != maxImages {
		t.Errorf("%d names are kept", len(i.names))
	}
}
