package installer

import (
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/cluster/coordinatord"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/preflight"
)

func TestParseBucket(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]location{
		"ci":                        {bucket: "ci"},
		"s3://ci/a/b/":              {bucket: "ci", prefix: "a/b"},
		"http://minio:9000/ci/team": {endpoint: "http://minio:9000", bucket: "ci", prefix: "team"},
		"https://my.ci.s3.eu-west-1.amazonaws.com/p": {bucket: "my.ci", region: "eu-west-1", prefix: "p", onAWS: true},
		"https://s3.eu-west-1.amazonaws.com/ci":      {endpoint: "https://s3.eu-west-1.amazonaws.com", bucket: "ci"},
	} {
		got, err := parseBucket(text)
		if err != nil || got != want {
			t.Errorf("%s: %+v, %v", text, got, err)
		}
	}
	for _, text := range []string{"s3://", "https://minio", "minio:9000/ci", "gs://ci", "s3://ci?x", "s3://ci/a//b", "s3://ci/../b", "https://key:hunter2@minio/ci"} {
		_, err := parseBucket(text)
		if err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v", text, err)
		}
	}
}

// A joining coordinator writes the cluster's settings, but not those of the other host.
func TestSettingsReachAJoiningCoordinator(t *testing.T) {
	t.Parallel()
	first := coordinatord.Defaults()
	o := options{bucket: "http://minio:9000/ci/p", zone: "a", address: "10.0.0.1", port: 8000, set: []string{
		"store.agent_sts=true", "rejoin_window=0s", "retention.max_images=1Gi", "notify.allow_networks=10.1.0.0/16", "otlp.endpoint=http://otel:4318",
	}}
	err := o.apply(first)
	if err != nil {
		t.Fatal(err)
	}
	if first.APIAdvertise != "https://10.0.0.1:8000" || first.GossipAdvertise != "10.0.0.1:8002" || first.NodeListen != "0.0.0.0:8001" {
		t.Errorf("the first coordinator's addresses: %+v", first)
	}
	first.OTLP.Headers = map[string]string{"authorization": "a, b: 'c'"}
	cluster := &preflight.Response{Settings: first.Config().SharedSettings}
	cluster.Store.Endpoint = first.Store.Endpoint
	cluster.Store.Bucket = first.Store.Bucket
	cluster.Store.Prefix = first.Store.Prefix
	cluster.Store.AccessKey = "0123"
	cluster.Store.SecretKey = `#"true\`
	second := coordinatord.Defaults()
	err = adopt(second, cluster)
	if err != nil {
		t.Fatal(err)
	}
	h := &host{configFile: filepath.Join(t.TempDir(), "coordinator.yaml")}
	err = h.writeSettings(second)
	if err != nil {
		t.Fatal(err)
	}
	written, err := h.loadSettings()
	if err != nil {
		t.Fatal(err)
	}
	var keys []string
	for _, line := range written.Differences(first) {
		key, _, _ := strings.Cut(line, ":")
		keys = append(keys, key)
		if strings.Contains(line, "0123") {
			t.Errorf("a difference shows a key: %s", line)
		}
	}
	want := []string{"zone", "listen", "api_advertise", "node_listen", "node_advertise", "gossip_listen", "gossip_advertise", "store.access_key", "store.secret_key"}
	if !slices.Equal(keys, want) || len(written.Differences(second)) > 0 {
		text, _ := os.ReadFile(h.configFile)
		t.Errorf("these differ from the first coordinator: %v, in\n%s", keys, text)
	}
}

func TestCheckOwner(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		clusters []string
		own      string
		hasState bool
		want     string
	}{
		"an empty bucket":             {},
		"a restored secret":           {own: "a"},
		"a purged package":            {clusters: []string{"b", "a"}, own: "a", hasState: true},
		"another cluster's bucket":    {clusters: []string{"b"}, want: "belongs to cluster b"},
		"a secret whose cluster runs": {clusters: []string{"a"}, own: "a", want: "s3://ci/a/cluster.json"},
		"data from another bucket":    {own: "a", hasState: true, want: "which is not in s3://ci"},
	} {
		err := checkOwner("s3://ci", c.clusters, c.own, c.hasState)
		if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
}

func TestCheckAccess(t *testing.T) {
	t.Parallel()
	for want, serve := range map[string]http.HandlerFunc{
		"read-only":       func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) },
		"its web console": func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("<html>")) },
	} {
		server := httptest.NewServer(serve)
		t.Cleanup(server.Close)
		bucket, err := objectstore.Open(t.Context(), objectstore.Config{Endpoint: server.URL, Bucket: "ci", AccessKey: "key", SecretKey: "secret", PathStyle: true})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(bucket.Close)
		err = checkAccess(t.Context(), bucket, "")
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestAddContextKeepsTheCurrentOne(t *testing.T) {
	t.Parallel()
	file := cli.ContextFile{Current: "work", Contexts: []cli.NamedContext{{Name: "work", URL: "https://work"}}}
	first := cli.NamedContext{Name: "new", URL: "http://127.0.0.1:7070", TokenFile: "/c1/token"}
	second := cli.NamedContext{Name: "new", URL: "http://127.0.0.1:7170", TokenFile: "/c2/token"}
	for i, c := range []cli.NamedContext{first, second, first, second} {
		name, changed := addContext(&file, c, false)
		if name != "new" || changed != (i < 2) {
			t.Errorf("call %d: %s, changed %t", i, name, changed)
		}
	}
	if file.Current != "work" || file.Find("new").URL != first.URL+","+second.URL {
		t.Errorf("the contexts: %+v", file)
	}
}

func TestOnlyALoopbackFleetIsLocal(t *testing.T) {
	t.Parallel()
	for listen, want := range map[string]string{
		"127.0.0.1:7070": "http://127.0.0.1:7070",
		"0.0.0.0:7070":   "https://127.0.0.1:7070,https://10.0.0.5:7070",
	} {
		in := installation{settings: &coordinatord.Settings{Listen: listen, APIAdvertise: "https://10.0.0.5:7070"}}
		got := in.contextURLs(netip.MustParseAddr("10.0.0.6"))
		if got != want {
			t.Errorf("listening on %s, the context has %s, want %s", listen, got, want)
		}
	}
}

func TestALoopbackAddressOpensNoPort(t *testing.T) {
	t.Parallel()
	s := coordinatord.Defaults()
	setAddress(s, netip.MustParseAddr("127.0.0.2"))
	if got := []string{s.Listen, s.NodeListen, s.GossipListen}; !slices.Equal(got, []string{"127.0.0.2:7070", "127.0.0.2:7071", "127.0.0.2:7072"}) {
		t.Errorf("it listens on %v", got)
	}
}
