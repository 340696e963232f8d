package mirror

import (
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/builds/mirrorref"
	"github.com/slipway-ci/slipway/shared/ci"
)

// twoParts is content whose parts differ.
func twoParts() string { return strings.Repeat("0123456", partSize/7+100) }

func TestCoordinatorsShareOneDownload(t *testing.T) {
	f := newFixture(t)
	data := twoParts()
	layer := f.push("app/blobs", data)
	manifest := f.push("app/manifests", "manifest", "v1")
	var pulls sync.WaitGroup
	for i := range 20 {
		pulls.Go(func() {
			f.want(i%3, "app/manifests/v1", "manifest")
			f.want(i%3, layer, data)
		})
	}
	pulls.Wait()
	f.want(1, f.push("other/blobs", data), data)
	f.want(1, layer, data[partSize-5:], fmt.Sprintf("bytes=%d-", partSize-5))
	f.wantRequests(1, "cluster GET "+manifest)
	f.wantRequests(1, "anonymous GET "+layer)
	f.wantRequests(2, "GET app/")
	f.wantRequests(0, "GET other/")
}

func TestFollowerDownloadsWithoutTheLeader(t *testing.T) {
	f := newFixture(t)
	f.servers[0].Close()
	f.want(1, f.push("app/blobs", "layer"), "layer")
}

func TestOnlyPublicContentIsServed(t *testing.T) {
	for _, status := range []int{http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound} {
		t.Run(http.StatusText(status), func(t *testing.T) {
			f := newFixture(t)
			f.set(func() { f.private["secret"] = status })
			f.want(0, f.push("public/manifests", "public"), "public")
			layer := f.push("closing/blobs", "layer")
			manifest := f.push("closing/manifests", "manifest", "v1")
			f.want(0, layer, "layer")
			f.want(0, "closing/manifests/v1", "manifest")
			hidden := []string{
				f.push("secret/manifests", "private", "v1"), "secret/manifests/v1", f.push("secret/blobs", "layer"),
				"public/blobs/" + digestOf("layer"), "public/manifests/" + digestOf("manifest"), "public/manifests/" + digestOf("private"),
			}
			f.wantRefused(hidden...)
			f.set(func() { f.private["closing"] = status })
			f.wantRefused("closing/manifests/v1")
			f.failWith(http.StatusTooManyRequests)
			f.wantRefused(append(hidden, layer, manifest, "closing/manifests/v1")...)
			f.want(1, "public/manifests/"+digestOf("public"), "public")
			f.wantRequests(0, "cluster GET secret")
			f.wantRequests(0, "cluster HEAD")
		})
	}
}

func TestTagsFollowTheOriginAndSurviveItsOutage(t *testing.T) {
	for _, status := range []int{http.StatusTooManyRequests, http.StatusBadGateway} {
		t.Run(http.StatusText(status), func(t *testing.T) {
			f := newFixture(t)
			for _, version := range []string{"old", "new"} {
				f.push("app/manifests", version, "latest")
				if f.want(0, "app/manifests/latest", version).Get("Warning") != "" {
					t.Error("a checked tag has a warning")
				}
			}
			f.failWith(status)
			for i := range f.servers {
				warning := f.want(i, "app/manifests/latest", "new").Get("Warning")
				if !strings.Contains(warning, http.StatusText(status)) {
					t.Errorf("the warning is %q", warning)
				}
			}
			if !strings.Contains(f.status().Failures["hub.test"].Text, http.StatusText(status)) {
				t.Errorf("the status is %+v", f.status())
			}
			f.advance(proofLife)
			f.wantRefused("app/manifests/latest")
			f.set(func() { f.fault = nil })
			f.advance(limitPause)
			f.want(0, "app/manifests/latest", "new")
		})
	}
}

func TestSilentOriginIsAwaitedOnce(t *testing.T) {
	testkit.Integration(t)
	f := newFixture(t)
	layer := f.push("app/blobs", "layer")
	f.want(0, layer, "layer")
	var waits atomic.Int32
	f.set(func() {
		f.fault = func(_ http.ResponseWriter, r *http.Request) {
			waits.Add(1)
			<-r.Context().Done()
		}
	})
	for range 3 {
		f.want(0, layer, "layer")
	}
	if waits.Load() != 1 {
		t.Errorf("the mirror waited %d times", waits.Load())
	}
}

func TestRefusedLoginIsReported(t *testing.T) {
	f := newFixture(t)
	f.set(func() { f.settings.Registries[0].Password.Data = []byte("expired") })
	f.want(0, f.push("app/manifests", "manifest"), "manifest")
	if !strings.Contains(f.status().Failures["hub.test"].Text, "login of cluster") {
		t.Errorf("the status is %+v", f.status())
	}
}

func TestWrongContentIsNotKept(t *testing.T) {
	f := newFixture(t)
	data := twoParts()
	layer := f.push("app/blobs", data)
	f.set(func() { f.objects[layer] = "x" + data[1:] })
	_, _, err := f.get(1, layer)
	if err == nil || f.status().Total != 0 {
		t.Errorf("the origin's wrong content was served or stored: %v, %+v", err, f.status())
	}
	layer = f.push("app/blobs", "layer")
	for _, damaged := range []string{"other", "lay"} {
		err = f.mirrors[0].put(t.Context(), partKey(f.mirrors[0].contentDir(f.origin.URL, digestOf("layer")), 0), []byte(damaged))
		if err != nil {
			t.Fatal(err)
		}
		_, _, _ = f.get(1, layer)
		f.want(1, layer, "layer")
	}
	f.bucket.Down(true)
	f.wantRefused(layer)
}

func TestLeastRecentlyUsedContentIsEvicted(t *testing.T) {
	f := newFixture(t)
	f.set(func() { f.settings.MaxBytes = 350 })
	layer := func(letter rune) string { return strings.Repeat(string(letter), 100) }
	for i, letter := range "abcadacb" {
		f.advance(rewriteAfter)
		f.want(i%3, f.push("app/blobs", layer(letter)), layer(letter))
		if f.status().Total > 350 {
			t.Fatalf("the mirror holds %d bytes", f.status().Total)
		}
	}
	for letter, downloads := range map[rune]int{'a': 1, 'b': 2, 'c': 1, 'd': 1} {
		f.wantRequests(downloads, "GET app/blobs/"+digestOf(layer(letter)))
	}
	f.wantRefused(f.push("app/blobs", strings.Repeat("x", 351)))
	cached := "app/blobs/" + digestOf(layer('a'))
	f.set(func() { f.settings.Enabled = false })
	f.wantRefused(cached)
	f.set(func() { f.settings = state.ImageMirror{Enabled: true, MaxBytes: 350} })
	f.wantRefused(cached)
	f.advance(proofLife)
	err := f.mirrors[0].sweep(t.Context())
	if err != nil || len(f.bucket.Keys()) > 0 {
		t.Errorf("a removed registry leaves %v: %v", f.bucket.Keys(), err)
	}
}

func TestResolve(t *testing.T) {
	f := newFixture(t)
	secure := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", manifestTypes[0])
		w.Header().Set("Docker-Content-Digest", digestOf("secure"))
		fmt.Fprint(w, "secure")
	}))
	defer secure.Close()
	host := f.origin.Listener.Addr().String()
	secureHost := secure.Listener.Addr().String()
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw})
	f.set(func() {
		f.private["secret"] = http.StatusUnauthorized
		f.settings.Registries = append(f.settings.Registries,
			state.MirroredRegistry{Name: host, URL: f.origin.URL}, state.MirroredRegistry{Name: secureHost, CACert: string(ca)},
			state.MirroredRegistry{Name: "untrusted.test", URL: secure.URL}, state.MirroredRegistry{Name: "plain.test", URL: "https://" + host})
	})
	f.push("app/manifests", "public", "latest")
	f.push("secret/manifests", "private", "v1")
	for name, c := range map[string]struct{ image, loginFor, want string }{
		"default tag":                {"hub.test/app", "", digestOf("public")},
		"tag and digest":             {"hub.test/app:gone@" + digestOf("public"), "", digestOf("public")},
		"missing tag":                {"hub.test/app:gone", "", "404"},
		"only the cluster's login":   {"hub.test/secret:v1", "", "401"},
		"private digest":             {host + "/secret@" + digestOf("private"), "", "401"},
		"the step's login":           {host + "/secret:v1", host, digestOf("private")},
		"another registry's login":   {host + "/secret:v1", "hub.test", "401"},
		"login and another endpoint": {"hub.test/secret:v1", "hub.test", "cannot reach"},
		"own CA":                     {secureHost + "/app", "", digestOf("secure")},
		"unknown CA":                 {"untrusted.test/app", "", "cannot reach"},
		"no downgrade to HTTP":       {"plain.test/app", "", "cannot reach"},
	} {
		got, err := f.mirrors[0].Resolve(t.Context(), c.image, []ci.RegistryLogin{{Registry: c.loginFor, Username: "step", Password: "secret"}})
		if !strings.Contains(fmt.Sprint(got, err), c.want) {
			t.Errorf("%s: got %q and %v, want %s", name, got, err, c.want)
		}
	}
	f.want(0, "app/manifests/latest", "public")
	f.failWith(http.StatusTooManyRequests)
	stale, err := f.mirrors[0].Resolve(t.Context(), "hub.test/app", nil)
	if err == nil {
		t.Errorf("an unconfirmed tag resolves to %s", stale)
	}
}

func TestForbiddenAddressesGetNoConnection(t *testing.T) {
	m := newFixture(t).mirrors[0]
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	_, err = m.Resolve(t.Context(), l.Addr().String()+"/app", nil)
	if err == nil || !strings.Contains(err.Error(), "at a public address") {
		t.Errorf("an unlisted registry on loopback: %v", err)
	}
	_, err = m.listedTransport("").DialContext(t.Context(), "tcp", strings.Replace(l.Addr().String(), "127.0.0.1", "localhost", 1))
	if !errors.Is(err, errOffline) {
		t.Errorf("an offline mirror dials a name: %v", err)
	}
	_ = l.SetDeadline(time.Now().Add(10 * time.Millisecond))
	conn, err := l.Accept()
	if err == nil {
		conn.Close()
		t.Error("the coordinator has connected")
	}
}

func FuzzParseObject(f *testing.F) {
	for _, seed := range []string{"a.test_5000/x/manifests/manifests/v1", "a.test/x/blobs/" + digestOf(""), "a.test/x/../y/manifests/..", "a.test/x/blobs/uploads"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		of, err := parseObject(text)
		if err != nil {
			return
		}
		rest := of.Repository + "/" + of.Kind + "/" + of.Version
		_, want := mirrorref.Split(text)
		if rest != want || path.Clean(rest) != rest || strings.ContainsAny(rest, "?#%\\\n") {
			t.Errorf("%q parses as %+v", text, of)
		}
	})
}
