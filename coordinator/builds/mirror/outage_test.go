package mirror

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// testImage has the paths of an index with one image, and the content of each path.
type testImage struct {
	tag, index, manifest, config, layer string
	content                             map[string]string
}

// pushImage pushes an image to the repository app. All images share their layer.
func (f *fixture) pushImage(tag, config string) testImage {
	i := testImage{tag: "app/manifests/" + tag, content: map[string]string{}}
	push := func(path *string, kind, data string, tags ...string) (descriptor string) {
		*path = f.push("app/"+kind, data, tags...)
		i.content[*path] = data
		return fmt.Sprintf(`{"digest": %q, "size": %d}`, digestOf(data), len(data))
	}
	manifest := fmt.Sprintf(`{"config": %s, "layers": [%s]}`, push(&i.config, blobs, config), push(&i.layer, blobs, "layer"))
	push(&i.index, manifests, fmt.Sprintf(`{"manifests": [%s]}`, push(&i.manifest, manifests, manifest)), tag)
	i.content[i.tag] = i.content[i.index]
	return i
}

// pull requests some paths of an image, or all of them. It waits for the work that this starts.
func (f *fixture) pull(i testImage, paths ...string) {
	f.t.Helper()
	if len(paths) == 0 {
		paths = []string{i.tag, i.index, i.manifest, i.config, i.layer}
	}
	for _, path := range paths {
		f.want(1, path, i.content[path])
		testkit.Eventually(f.t, "the mirror is idle", func() bool { return f.mirrors[1].tasks.Load().Len() == 0 })
	}
}

func (f *fixture) sweepAfter(d time.Duration) {
	f.t.Helper()
	f.advance(d)
	err := f.mirrors[0].sweep(f.t.Context())
	if err != nil {
		f.t.Fatal(err)
	}
}

func TestOutageServesWhatWasServed(t *testing.T) {
	for name, before := range map[string]func(*fixture, testImage){
		"the first host had the layer": func(f *fixture, i testImage) { f.pull(i, i.tag, i.manifest, i.config) },
		"hosts have only checked the tag": func(f *fixture, i testImage) {
			f.pull(i)
			f.advance(proofLife)
			f.pull(i, i.tag)
		},
		"no host has asked for weeks": func(f *fixture, i testImage) {
			f.pull(i)
			for range 4 {
				f.sweepAfter(proofLife / 2)
			}
		},
		"the tag has moved to images that no host pulled": func(f *fixture, i testImage) {
			f.pull(i)
			f.pull(f.pushImage("1", "second"), i.tag)
			f.pushImage("1", "third")
			f.sweepAfter(proofLife)
		},
		"another tag was deleted": func(f *fixture, i testImage) {
			f.pull(i)
			other := f.pushImage("2", "second")
			f.pull(other)
			f.set(func() { delete(f.objects, other.tag) })
			f.wantRefused(other.tag)
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			i := f.pushImage("1", "first")
			before(f, i)
			f.failWith(http.StatusServiceUnavailable)
			f.pull(i)
			f.wantRefused("app/manifests/2")
		})
	}
}

func TestSweepNoticesAPrivateRepository(t *testing.T) {
	f := newFixture(t)
	i := f.pushImage("1", "first")
	f.pull(i)
	f.set(func() { f.private["app"] = http.StatusNotFound })
	f.sweepAfter(renewAfter)
	f.failWith(http.StatusServiceUnavailable)
	f.wantRefused(i.tag, i.index, i.manifest, i.config, i.layer)
}

func TestLoginAtTheRateLimit(t *testing.T) {
	for name, c := range map[string]struct {
		known   bool
		limited string
		private int
		served  bool
	}{
		"a public repository":                {known: true, limited: "/manifests/", served: true},
		"one that was never public":          {limited: "/manifests/", private: http.StatusUnauthorized},
		"one that has become private":        {known: true, limited: "/manifests/", private: http.StatusUnauthorized},
		"one that is now hidden":             {known: true, limited: "/manifests/", private: http.StatusNotFound},
		"the limit hides that it is private": {known: true, limited: "app/", private: http.StatusUnauthorized},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			if c.known {
				f.pull(f.pushImage("1", "first"))
			}
			f.set(func() {
				f.limited = c.limited
				f.private["app"] = c.private
			})
			i := f.pushImage("2", "second")
			digest, _ := f.mirrors[0].Resolve(t.Context(), "hub.test/app:2", nil)
			resolved := digest == digestOf(i.content[i.tag])
			if resolved != c.served {
				t.Errorf("the new tag resolves to %q", digest)
			}
			if c.served {
				f.pull(i)
				return
			}
			f.wantRefused(i.tag, i.index, i.manifest, i.config)
			f.failWith(http.StatusServiceUnavailable)
			f.wantRefused(i.tag, i.index, i.manifest, i.config)
		})
	}
}

func TestLoginConfirmsOnlyAnUnchangedTagIfBlobsAreLimited(t *testing.T) {
	f := newFixture(t)
	i := f.pushImage("1", "first")
	f.pull(i)
	f.set(func() { f.limited = "app/" })
	unchanged := f.want(0, i.tag, i.content[i.tag]).Get("Warning")
	f.pushImage("1", "second")
	moved := f.want(0, i.tag, i.content[i.tag]).Get("Warning")
	if unchanged != "" || moved == "" {
		t.Errorf("the warning is %q, and %q after the tag has moved", unchanged, moved)
	}
}
