package dockerproxy

import (
	"io"
	"net/http"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestStepPaths(t *testing.T) {
	t.Parallel()
	stepHost := serveFake(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"HostConfig":{"Mounts":[{"Source":"/c/m2","Target":"/srv/ci/.m2/repo"}]}}`)
	}))
	paths := &Paths{
		Container: "step",
		Mounts:    map[string]string{"/work": "/work", "/work/var/db": "/c/db", "~/.m2/repo": "/c/m2"},
		Links:     map[string]string{"/process/deps": "/c/deps"},
	}
	for name, tt := range map[string]struct{ asked, want string }{
		"nested cache keeps the options": {
			asked: `"Binds":["/work/:/src:ro,z"]`,
			want:  `"Binds":["/work:/src:ro,z","/c/db:/src/var/db:ro,z"]`,
		},
		"long form with a colon": {
			asked: `"Mounts":[{"Type":"bind","Source":"/work/var","Target":"/a:b","ReadOnly":true}]`,
			want: `"Mounts":[{"Type":"bind","Source":"/work/var","Target":"/a:b","ReadOnly":true},
				{"Type":"bind","Source":"/c/db","Target":"/a:b/db","ReadOnly":true}]`,
		},
		"cache that is also requested": {
			asked: `"Binds":["/work:/src","/work/var/db:/src/var/db:ro"]`,
			want:  `"Binds":["/work:/src","/c/db:/src/var/db:ro"]`,
		},
		"another mount covers the cache": {
			asked: `"Binds":["/work:/src"],"Tmpfs":{"/src/var":""}`,
			want:  `"Binds":["/work:/src"],"Tmpfs":{"/src/var":""}`,
		},
		"only the step's home": {
			asked: `"Binds":["/srv/ci/.m2/repo/org:/a","/root/.m2/repo:/b"]`,
			want:  `"Binds":["/c/m2/org:/a","/root/.m2/repo:/b"]`,
		},
		"paths of the host": {
			asked: `"Binds":["/:/host:ro","/tmp/x:/x","/wor:/y"]`,
			want:  `"Binds":["/:/host:ro","/tmp/x:/x","/wor:/y"]`,
		},
		"link below two binds": {
			asked: `"Binds":["/process:/a","/process:/b:ro"]`,
			want:  `"Binds":["/process:/a","/process:/b:ro","/c/deps:/c/deps"]`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			b, f := faked(t, Config{Paths: paths, StepHost: stepHost})
			code, answer := b.send(http.MethodPost, "/containers/create", `{"HostConfig":{`+tt.asked+`}}`)
			if code != http.StatusCreated {
				t.Fatalf("%d %s", code, answer)
			}
			got, _ := f.last()
			want := b.fill(`{"HostConfig":{` + tt.want + `},"Labels":{"L":1}}`)
			diff := cmp.Diff(canonical(t, want), canonical(t, got.body))
			if diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}
