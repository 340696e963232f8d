//go:build e2e

package e2e

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// noMetadata keeps an agent without keys from asking the EC2 metadata service.
const noMetadata = "AWS_EC2_METADATA_DISABLED=true"

// stsSwitch returns the store behind a proxy whose STS is unavailable while down is set.
func stsSwitch(t *testing.T, store objectstore.Config, down *atomic.Bool) objectstore.Config {
	t.Helper()
	target, err := url.Parse(store.Endpoint)
	if err != nil {
		t.Fatal(err)
	}
	proxy := &httputil.ReverseProxy{
		Rewrite:   func(r *httputil.ProxyRequest) { r.SetURL(target); r.Out.Host = r.In.Host }, // the host is signed
		Transport: &http.Transport{DisableKeepAlives: true, DisableCompression: true},
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost && r.URL.Path == "/" && down.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	store.Endpoint = server.URL
	return store
}

// reconfigure restarts a coordinator with a changed configuration file.
func (s *seat) reconfigure(from, to string) {
	t := s.c.t
	t.Helper()
	text, err := os.ReadFile(s.config)
	if err == nil {
		err = os.WriteFile(s.config, []byte(strings.Replace(string(text), from, to, 1)), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	s.end(syscall.SIGTERM)
	s.start()
	s.ready()
}

// temporary returns the agent's temporary S3 credentials; zero if it has none.
func (h *host) temporary() (c objectstore.Credentials) {
	if data, err := os.ReadFile(filepath.Join(h.dir, "store-credentials.json")); err == nil {
		_ = json.Unmarshal(data, &c)
	}
	return c
}

func (h *host) holds(secret string) bool {
	h.f.t.Helper()
	data, err := os.ReadFile(filepath.Join(h.dir, "kit.json"))
	if err != nil {
		h.f.t.Fatal(err)
	}
	return strings.Contains(string(data), secret)
}

func TestE2EAgentSTS(t *testing.T) {
	t.Parallel()
	b := &bucketServer{t: t, dir: t.TempDir(), at: free(t)}
	b.start("ROOTACCESSKEY", "the-root-secret")
	t.Cleanup(b.end)
	checkAgentSTS(t, objectstore.Config{
		Endpoint: "http://" + b.at, Region: "us-east-1", Bucket: "slipway", PathStyle: true, AccessKey: "ROOTACCESSKEY", SecretKey: "the-root-secret",
	}, true)
}

// checkAgentSTS turns store.agent_sts on under a running step. With expiry, the store must
// issue credentials for a few seconds, and the step also outlives an outage of STS.
func checkAgentSTS(t *testing.T, store objectstore.Config, expiry bool) {
	var down atomic.Bool
	c := councilOn(t, stsSwitch(t, store, &down))
	s := c.add("z1", 1)
	s.ready()
	f := c.fleet(s)
	t.Cleanup(f.sweep)
	f.must("tenant", "create", "shop", "--grant", "host_access")
	f.must("pool", "create", "shop", "--tenant", "shop")
	joinPool := func(dir, pool string, flags ...string) {
		token := strings.TrimSpace(f.must("agent", "token", "create", "--pool", pool, "--quiet").stdout)
		f.must(append([]string{"agent", "join", s.NodeAddr, "--token", token, "--data", dir}, flags...)...)
	}
	joinPool(f.path("h1"), "shop")
	h := f.host("h1", f.path("h1"), true, noMetadata)
	await := func(name string) string { return "until test -e " + f.path(name) + "; do sleep 0.1; done; " }
	signal := func(name string) {
		if err := os.WriteFile(f.path(name), nil, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	long := f.submit(on("h1", "echo first; "+await("outage")+"echo during; "+await("go")+probe(t)+" s3; echo last"), "--tenant", "shop")
	f.awaitLog(long.ID+"/s", "first")
	if !h.holds(store.SecretKey) || h.temporary().SessionToken != "" {
		t.Fatal("without store.agent_sts, an agent must have the keys and nothing else")
	}
	status := func() string { return f.must("cluster", "status").stdout }
	const warning = "cannot issue S3 credentials to agents"

	if expiry {
		s.reconfigure("path_style: true", "path_style: true, agent_sts: true, agent_sts_duration: 5s")
		c.eventually("the agent has credentials", func() bool { return h.temporary().SessionToken != "" })
		first := h.temporary()
		c.eventually("the agent refreshes them", func() bool { return h.temporary().Expiration.After(first.Expiration) })
		down.Store(true)
		c.eventually("they expire", func() bool { return time.Now().After(h.temporary().Expiration) })
		signal("outage")
		f.awaitLog(long.ID+"/s", "during")
		c.eventually("cluster status has the cause and a remedy", func() bool {
			out := status()
			return strings.Contains(out, warning) && strings.Contains(out, "supports AssumeRole")
		})
		if out := f.must("step", "why", long.ID+"/s").stdout; !strings.Contains(out, warning) {
			t.Errorf("step why:\n%s", out)
		}
		c.eventually("the agent says why uploads wait", func() bool {
			log, _ := os.ReadFile(h.log)
			return strings.Contains(string(log), "no valid temporary S3 credentials: they expired")
		})
		down.Store(false)
		s.reconfigure(", agent_sts_duration: 5s", "")
	} else {
		signal("outage")
		s.reconfigure("path_style: true", "path_style: true, agent_sts: true")
	}
	c.eventually("the agent has credentials for an hour", func() bool { return time.Until(h.temporary().Expiration) > 50*time.Minute })
	c.eventually("cluster status has no warning about STS", func() bool {
		out := status()
		return !strings.Contains(out, warning) && !strings.Contains(out, "too old")
	})

	// From here on the agent, restarted, has only the credentials on its disk.
	down.Store(true)
	s.reconfigure("", "")
	h.end(syscall.SIGKILL)
	h.start(true)
	signal("go")
	f.wait(long.ID).ends(t, 0, "s=passed")
	if log := f.rawLog(long.ID + "/s"); !strings.HasPrefix(log, "first\nduring\ninside: put, get, list, delete\n") || !strings.HasSuffix(log, "last\n") {
		t.Errorf("the log:\n%s", log)
	}
	checkStoreUse(t, f)
	checkRefusals(t, f, store, h.temporary())
	checkToolCacheInBucket(f, h, "shop")
	if out := f.do("doctor", "--data", h.dir).stdout; !strings.Contains(out, "wrote and read an object") {
		t.Errorf("doctor:\n%s", out)
	}
	if h.holds(store.SecretKey) {
		t.Error("the agent has kept the long-lived keys")
	}

	// The host moves to another pool.
	f.must("agent", "remove", "h1")
	h.over()
	joinPool(h.dir, "default", "--force")
	if h.holds(store.SecretKey) || h.temporary().SessionToken != "" {
		t.Error("after joining, the host has the long-lived keys or its former pool's credentials")
	}
}

// checkStoreUse runs steps that use a source archive, artifacts, inputs and a remote cache.
func checkStoreUse(t *testing.T, f *fleet) {
	t.Helper()
	code := f.newRepo(map[string]string{".slipway/workflow.yaml": `timeout: 5m
defaults: { executor: process }
steps:
  - { id: build, run: "cp file.txt out.txt; touch deps/tool", artifacts: [out.txt], cache: { path: deps, key: one, remote: true } }
  - { id: tell, inputs: [build], run: "cat out.txt" }
`, "file.txt": "committed\n"})
	if err := os.WriteFile(filepath.Join(code.dir, "file.txt"), []byte("uncommitted\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	r, log, _ := f.runIn(code.dir, "--tenant", "shop", "--local")
	if log != "uncommitted\n" {
		t.Errorf("the logs:\n%s", f.allLogs(r))
	}
}

// checkRefusals uses the credentials of an agent of the tenant shop.
func checkRefusals(t *testing.T, f *fleet, store objectstore.Config, c objectstore.Credentials) {
	t.Helper()
	owner, err := objectstore.Open(t.Context(), store)
	if err != nil {
		t.Fatal(err)
	}
	defer owner.Close()
	var info struct{ Cluster string }
	f.must("whoami", "-o", "json").decode(t, &info)
	root, agent := logpath.Scheme+store.Bucket+"/"+info.Cluster, owner.As(c)
	f.eventually("the agent lists the archive that it has saved for its tenant", func() bool {
		caches, err := agent.List(t.Context(), logpath.Caches(root, "shop"), "")
		return err == nil && len(caches) == 1
	})
	for _, key := range []string{
		logpath.New(root, "default", "run", "s", 1, 1).Status(), logpath.Audit(root) + "page", info.Cluster + "/snapshots/today",
		logpath.RunRecord(root, "shop", "run"),
	} {
		if _, err := owner.Put(t.Context(), key, strings.NewReader("x"), 1, objectstore.PutOptions{}); err != nil {
			t.Fatal(err)
		}
		_, read := agent.Stat(t.Context(), key)
		_, write := agent.Put(t.Context(), key, strings.NewReader("y"), 1, objectstore.PutOptions{})
		if ci.KindOf(read) != ci.Forbidden || ci.KindOf(write) != ci.Forbidden {
			t.Errorf("%s: reading gives %v, writing %v", key, read, write)
		}
	}
}
