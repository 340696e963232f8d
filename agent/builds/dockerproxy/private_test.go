package dockerproxy

import (
	"net/http"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestPatchForPrivateEngine(t *testing.T) {
	t.Parallel()
	b, f := faked(t, Config{Private: &Private{PublishAddr: "127.9.9.9"}, Paths: &Paths{Mounts: map[string]string{"/cache": "/data/1"}}})
	for name, tt := range map[string]struct{ asked, want string }{
		"caches": {
			`"Binds":["/cache/go:/a:ro","/cached:/b","/run/docker.sock:/e"]`,
			`"Binds":["/data/1/go:/a:ro","/cached:/b","$S:/e"]`,
		},
		"long form": {
			`"Mounts":[{"Type":"bind","Source":"/cache","Target":"/a"}]`,
			`"Mounts":[{"Type":"bind","Source":"/data/1","Target":"/a"}]`,
		},
		"fixed ports": {
			`"PortBindings":{"80/tcp":[{"HostPort":"8080"},{"HostIp":"::","HostPort":"8080"}],"53/udp":[{"HostIp":"127.0.0.1","HostPort":"53"}]}`,
			`"PortBindings":{"80/tcp":[{"HostIp":"127.9.9.9","HostPort":"8080"}],"53/udp":[{"HostIp":"127.9.9.9","HostPort":"53"}]}`,
		},
		"other ports": {
			`"PortBindings":{"80/tcp":[{"HostIp":"","HostPort":""},{"HostIp":"172.17.0.1","HostPort":"80"}],"81/tcp":null}`,
			`"PortBindings":{"80/tcp":[{"HostIp":"","HostPort":""},{"HostIp":"172.17.0.1","HostPort":"80"}],"81/tcp":null}`,
		},
	} {
		if code, answer := b.send(http.MethodPost, "/containers/create", `{"HostConfig":{`+tt.asked+`}}`); code/100 != 2 {
			t.Fatalf("%s: %d %s", name, code, answer)
		}
		got, _ := f.last()
		want := b.fill(`{"HostConfig":{` + tt.want + `},"Labels":{"L":1}}`)
		if diff := cmp.Diff(canonical(t, want), canonical(t, got.body)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}

func TestStartFailsIfPortCannotBePublished(t *testing.T) {
	t.Parallel()
	keeper := serveFake(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "cannot publish port 80", http.StatusInternalServerError)
	}))
	engine := serveFake(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) }))
	b := open(t, Config{Host: engine, Private: &Private{Control: strings.TrimPrefix(keeper, "unix://"), PortsPath: "/ports"}})
	if code, answer := b.send(http.MethodPost, "/containers/web/start", ""); code != 500 || !strings.Contains(answer, "publish port 80") {
		t.Errorf("start: %d %s", code, answer)
	}
	if code, answer := b.send(http.MethodPost, "/v1.41/containers/web/stop", ""); code != http.StatusNoContent {
		t.Errorf("stop: %d %s", code, answer)
	}
}
