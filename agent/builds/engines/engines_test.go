package engines

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/net/dns/dnsmessage"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestKeysSeparateEngines(t *testing.T) {
	t.Parallel()
	names := map[string]Key{}
	for _, k := range []Key{
		{Tenant: "a"},
		{Tenant: "b"},
		{Tenant: "a", Seed: "of a later tenant"},
		{Tenant: "a", Trust: ci.TrustProtected},
		{Tenant: "a", Trust: ci.TrustUntrusted, Run: "1"},
		{Tenant: "a", Trust: ci.TrustUntrusted, Run: "2"},
	} {
		if other, taken := names[k.name()]; taken {
			t.Errorf("%+v and %+v share an engine", k, other)
		}
		names[k.name()] = k
	}
}

func TestSweepDeletesStoppedForkEngines(t *testing.T) {
	t.Parallel()
	m := New(Config{Dir: t.TempDir(), RuntimeDir: t.TempDir()})
	for _, key := range []Key{{Tenant: "a"}, {Tenant: "a", Trust: ci.TrustUntrusted, Run: "1"}} {
		p := m.paths(key.name())
		if err := os.MkdirAll(p.data(), 0o700); err != nil {
			t.Fatal(err)
		}
		if _, err := m.ensureRecord(key, p, false); err != nil {
			t.Fatal(err)
		}
	}
	if err := m.Sweep(t.Context(), func(ci.AttemptID) bool { return false }); err != nil {
		t.Fatal(err)
	}
	if left, err := m.Usage(); err != nil || len(left) != 1 || left[0].Name != "a/member" {
		t.Errorf("after the sweep: %+v, %v", left, err)
	}
}

func TestSlotsAreExclusive(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	var got []int
	for range 2 {
		slot, lock, err := lockSlot(dir, slots-1)
		if err != nil {
			t.Fatal(err)
		}
		defer lock.Close()
		got = append(got, slot)
	}
	if !slices.Equal(got, []int{slots - 1, 0}) {
		t.Errorf("got the slots %v", got)
	}
	if first := preferredSlot("seed", nil); preferredSlot("seed", map[int]bool{first: true}) == first {
		t.Error("a slot that is taken was chosen")
	}
}

func TestWithAllowance(t *testing.T) {
	t.Parallel()
	got := withAllowance(ci.Resources{MilliCPU: 1000, Pids: 10})
	want := ci.Resources{MilliCPU: 1500, Pids: 266}
	if got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestReserveTakesTheWarmestFreeEngine(t *testing.T) {
	t.Parallel()
	m := New(Config{Dir: filepath.Join(t.TempDir(), "engines"), RuntimeDir: t.TempDir()})
	reserve := func(key Key, id ci.AttemptID, images map[string]int) string {
		t.Helper()
		name, err := m.Reserve(key, id, images)
		if err != nil {
			t.Fatal(err)
		}
		noteWork(m.paths(name), key.Work)
		return name
	}
	api := Key{Tenant: "t", Work: "api"}
	web := Key{Tenant: "t", Work: "web"}
	ofAPI := reserve(api, "1", nil)
	ofWeb := reserve(web, "2", nil)
	if ofAPI == ofWeb || reserve(api, "1", nil) != ofAPI {
		t.Fatalf("concurrent attempts have the engines %s and %s", ofAPI, ofWeb)
	}
	for name, c := range map[string]struct {
		key    Key
		images map[string]int
		want   string
	}{
		"the layers of its step":    {api, nil, ofAPI},
		"the layers of another one": {web, nil, ofWeb},
		"inherited images":          {Key{Tenant: "t", Work: "test"}, map[string]int{ofWeb: 2, ofAPI: 1}, ofWeb},
		"another pool":              {Key{Tenant: "t", Work: "api", Pool: Jobs}, nil, Key{Tenant: "t", Pool: Jobs}.member(0)},
	} {
		err := m.sweepReservations(func(ci.AttemptID) bool { return false })
		got := reserve(c.key, "3", c.images)
		if err != nil || got != c.want {
			t.Errorf("%s: got %s, %v; want %s", name, got, err, c.want)
		}
	}
}

func TestInheritLeavesOutCredentials(t *testing.T) {
	t.Parallel()
	info := hostInfo{HTTPProxy: "http://user:p@ss@localhost:3128", HTTPSProxy: "user:pw@proxy:3128", NoProxy: "corp"}
	info.RegistryConfig.Mirrors = []string{"https://u:pw@mirror.example/", "http://127.0.0.1:5000/"}
	info.RegistryConfig.IndexConfigs = map[string]struct{ Secure bool }{"docker.io": {true}, "plain:5000": {false}}
	s := inherit(info, nil)
	want := settings{
		Mirrors: []string{"https://mirror.example/", "http://127.0.0.1:5000/"}, Insecure: []string{"plain:5000"},
		HTTPProxy: "http://localhost:3128", HTTPSProxy: "proxy:3128", NoProxy: "corp",
	}
	if diff := cmp.Diff(want, s); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	if got := s.loopback(); !slices.Equal(got, []string{"127.0.0.1:3128", "127.0.0.1:5000"}) {
		t.Errorf("forwarded from the host's loopback: %v", got)
	}
	if env := s.environment(); !slices.Contains(env, "NO_PROXY=corp,"+ci.RegistryHost+","+uplinkAddr) {
		t.Errorf("the cluster's registry goes through the proxy: %v", env)
	}
	if got := inherit(info, map[string]string{"https_proxy": "http://step:pw@p"}).HTTPSProxy; got != "http://step:pw@p" {
		t.Errorf("the proxy of step_env became %q", got)
	}
}

func TestInsecureRegistriesKeepTheirScheme(t *testing.T) {
	t.Parallel()
	s := settings{Insecure: []string{"plain:5000", "self-signed"}}
	s.complete(daemonFile{Insecure: []string{"http://plain:5000", "self-signed"}})
	if !slices.Equal(s.Insecure, []string{"http://plain:5000", "self-signed"}) {
		t.Errorf("got %q", s.Insecure)
	}
}

func TestResolvConfReplacesLoopbackResolver(t *testing.T) {
	t.Parallel()
	got := string(resolvConf([]byte("# stub\nnameserver 127.0.0.53\noptions edns0\nsearch corp.example")))
	if want := "nameserver " + uplinkAddr + "\noptions edns0\nsearch corp.example\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestRecentKernel(t *testing.T) {
	t.Parallel()
	for release, want := range map[string]bool{
		"5.10.0-28-amd64": false, "5.15.0-91-generic": true, "6.1.0": true, "4.18.0-513.el8": false, "": false,
	} {
		if got := recentKernel(release); got != want {
			t.Errorf("%q: got %v", release, got)
		}
	}
}

func TestOpenDirsRefusesLinks(t *testing.T) {
	t.Parallel()
	top, outside := t.TempDir(), t.TempDir()
	if err := os.Symlink(outside, filepath.Join(top, "link")); err != nil {
		t.Fatal(err)
	}
	if dir, err := openDirs(top, "link/point", os.Getuid()); err == nil {
		dir.Close()
		t.Error("a link was followed")
	}
	if created, _ := os.ReadDir(outside); len(created) > 0 {
		t.Errorf("created outside: %v", created)
	}
}

func FuzzAnswerRegistry(f *testing.F) {
	for _, name := range []string{ci.RegistryHost + ".", "Registry.Slipway.Internal.", "example.org."} {
		question := dnsmessage.Question{Name: dnsmessage.MustNewName(name), Type: dnsmessage.TypeA, Class: dnsmessage.ClassINET}
		query, err := (&dnsmessage.Message{Questions: []dnsmessage.Question{question}}).Pack()
		if err != nil {
			f.Fatal(err)
		}
		if answered := answerRegistry(query) != nil; answered == (name == "example.org.") {
			f.Errorf("%s: answered: %v", name, answered)
		}
		f.Add(query)
	}
	f.Fuzz(func(t *testing.T, query []byte) {
		packed := answerRegistry(query)
		if packed == nil {
			return
		}
		var reply dnsmessage.Message
		if err := reply.Unpack(packed); err != nil || !strings.EqualFold(reply.Questions[0].Name.String(), ci.RegistryHost+".") {
			t.Errorf("answered %+v, %v", reply, err)
		}
	})
}
