package registry

import (
	"bytes"
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/opencontainers/go-digest"
	oci "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile/reconciletest"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/builds/buildjob"
	"github.com/slipway-ci/slipway/shared/ci"
)

// expired is longer than anything is kept without a reason.
const expired = DefaultRetention + markInterval

func TestCollectKeepsWhatIsNeeded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t)
		index := func(children ...string) string {
			text := indexOf(oci.MediaTypeImageManifest, children...)
			b.member.put(web, "", text).want(201)
			return text
		}
		sign := func(subject string) string {
			b.member.pushBlob(web, "signature")
			b.member.put(web, "", signatureOf(subject, "signature")).want(201)
			return signatureOf(subject, "signature")
		}
		tagged := b.member.push(web, "v1", "tagged", "base")
		arm := b.member.push(web, "", "arm", "base")
		released := index(index(arm), b.member.push(web, "", "amd"))
		b.release("shop", "web", ci.RegistryHost+"/shop/web@"+sum(released))
		step, finish := b.attempt(ci.TrustMember)
		built, used := step.push(web, "", "built"), b.member.push(web, "", "used")
		step.send("HEAD", web+"/manifests/"+sum(used), "").want(200)
		kept := []string{tagged, released, sign(released), sign(arm)}
		old := b.member.push(web, "", "old", "base")
		garbage := []string{old, index(old, tagged), sign(old)}
		b.release("bank", "thief", ci.RegistryHost+"/shop/web@"+sum(old))
		abandoned := b.member.send("PATCH", b.member.startUpload(web), "abandoned").want(202).location()
		check := func(want bool, manifests ...string) {
			t.Helper()
			for _, m := range manifests {
				if b.viewer.complete(web, sum(m)) != want {
					t.Errorf("%s should exist: %t", m, want)
				}
			}
		}

		if done := b.collect(true); done != (Collected{}) {
			t.Errorf("deleted recent content: %+v", done)
		}
		time.Sleep(DefaultRetention / 2)
		b.member.send("PUT", abandoned+"?digest="+sum("abandoned"), "").want(404)
		if done := b.collect(false); done != (Collected{Bytes: int64(len("abandoned"))}) {
			t.Errorf("within the retention period, collected %+v", done)
		}
		time.Sleep(DefaultRetention)
		planned, err := b.nodes[1].Collect(t.Context(), b.shop(), ci.System, CollectOptions{DryRun: true})
		check(true, garbage...)
		if done := b.collect(false); err != nil || done != planned || done.Images != 3 || done.Blobs != 1 {
			t.Errorf("collected %+v after a plan of %+v: %v", done, planned, err)
		}
		check(false, garbage...)
		check(true, append(kept, built, used)...)

		finish()
		b.collect(true)
		check(true, built)
		time.Sleep(runGracePeriod)
		b.collect(true)
		check(false, built, used)
		check(true, kept...)
	})
}

func TestMergedCacheKeepsNoLayerAndIsNotListed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t)
		b.member.push(web, "", "config", "layer")
		time.Sleep(expired)
		step, _ := b.attempt(ci.TrustMember)
		step.pushBlob(web, "records")
		merged := encode(oci.MediaTypeImageIndex, map[string]any{
			"artifactType": buildjob.MergedCacheType,
			"manifests":    []oci.Descriptor{describe(oci.MediaTypeImageLayerGzip, "layer"), describe(buildjob.CacheConfigType, "records")},
		})
		step.put(web, "", merged).want(201)
		b.collect(false)
		step.get(web, sum(merged)).want(200)
		step.send("GET", web+"/blobs/"+sum("records"), "").want(200)
		step.send("GET", web+"/blobs/"+sum("layer"), "").want(404)
		images, err := b.nodes[0].Images(t.Context(), b.shop(), "")
		if err != nil || len(images) > 0 {
			t.Errorf("got %+v and %v, want no image", images, err)
		}
	})
}

// interleave runs second on another coordinator before each bucket request of first in turn,
// as far as it gets without waiting for first.
func interleave(t *testing.T, scenario func(b *bed) (first, second func(context.Context), check func())) {
	for at, reached := int64(1), true; reached && !t.Failed(); at++ {
		synctest.Test(t, func(t *testing.T) {
			b := newBed(t)
			first, second, check := scenario(b)
			var calls atomic.Int64
			var running sync.WaitGroup
			b.bucket.setHook(func(ctx context.Context, _ string) error {
				if ctx.Value(nodeKey{}) == 0 && calls.Add(1) == at {
					running.Go(func() { second(context.WithValue(t.Context(), nodeKey{}, 1)) })
					time.Sleep(time.Second)
				}
				return nil
			})
			first(context.WithValue(t.Context(), nodeKey{}, 0))
			running.Wait()
			if reached = calls.Load() >= at; reached {
				check()
			}
		})
	}
}

func TestCollectBesideAPush(t *testing.T) {
	pushes := map[string]func(ctx context.Context, c client) (tagged bool){
		"that reuses an old blob": func(ctx context.Context, c client) bool {
			if c.stream(ctx, "HEAD", web+"/blobs/"+sum("old"), nil).Code != 200 {
				c.stream(ctx, "POST", web+"/blobs/uploads/?digest="+sum("old"), strings.NewReader("old")).want(201)
			}
			c.stream(ctx, "PUT", web+"/manifests/v1", strings.NewReader(imageOf("old", "old"))).want(201)
			return true
		},
		"that uploads an old blob again": func(ctx context.Context, c client) bool {
			c.stream(ctx, "POST", web+"/blobs/uploads/?digest="+sum("old"), strings.NewReader("old")).want(201)
			c.stream(ctx, "PUT", web+"/manifests/v1", strings.NewReader(imageOf("old"))).want(201)
			return true
		},
		"that reuses an old manifest": func(ctx context.Context, c client) bool {
			found := c.stream(ctx, "HEAD", web+"/manifests/"+sum(imageOf("old")), nil).Code == 200
			if found {
				c.stream(ctx, "PUT", web+"/manifests/v1", strings.NewReader(indexOf(oci.MediaTypeImageManifest, imageOf("old")))).want(201)
			}
			return found
		},
		"of only a manifest": func(ctx context.Context, c client) bool {
			return c.stream(ctx, "PUT", web+"/manifests/v1", strings.NewReader(imageOf("old", "old"))).Code == 201
		},
	}
	for name, push := range pushes {
		for _, pushFirst := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				interleave(t, func(b *bed) (first, second func(context.Context), check func()) {
					b.member.push(web, "", "old")
					time.Sleep(expired)
					var tagged bool
					first = func(ctx context.Context) {
						if _, err := b.node(ctx).Collect(ctx, b.shop(), ci.System, CollectOptions{Early: true}); err != nil {
							b.t.Error(err)
						}
					}
					second = func(ctx context.Context) { tagged = push(ctx, b.member) }
					if pushFirst {
						first, second = second, first
					}
					return first, second, func() {
						if b.viewer.complete(web, "v1") != tagged {
							b.t.Errorf("the tag should exist: %t", tagged)
						}
					}
				})
			})
		}
	}
}

func TestMembersDeletionBesideAProtectedPush(t *testing.T) {
	for _, pushFirst := range []bool{false, true} {
		interleave(t, func(b *bed) (first, second func(context.Context), check func()) {
			image := b.member.push(web, "", "config")
			first = func(ctx context.Context) { b.member.stream(ctx, "DELETE", web+"/manifests/"+sum(image), nil) }
			second = func(ctx context.Context) {
				b.admin.stream(ctx, "PUT", web+"/manifests/v1", strings.NewReader(image)).want(201)
			}
			if pushFirst {
				first, second = second, first
			}
			return first, second, func() { b.viewer.get(web, "v1").want(200) }
		})
	}
}

func TestPushOutlastsAStoppedCollector(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t)
		if _, err := b.nodes[0].space(b.shop(), "").announce(t.Context(), dirSweeps, []digest.Digest{digest.FromString("x")}); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		b.member.push(web, "v1", "unrelated")
		if time.Since(began) != 0 {
			t.Error("a push of other content waited")
		}
		b.member.push(web, "v2", "x")
		if time.Since(began) < sweepTimeout {
			t.Error("a push did not wait for the sweep of its blob")
		}
	})
}

func TestCollectNeedsTheLeadersState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t)
		image := b.member.push(web, "", "config")
		time.Sleep(expired)
		b.catchUp = func() error { return ci.Errorf(ci.Unavailable, "no leader") }
		if _, err := b.nodes[0].Collect(t.Context(), b.shop(), ci.System, CollectOptions{}); err == nil {
			t.Error("collected with a state that may be stale")
		}
		b.catchUp = func() error {
			if len(b.keys("/sweeps/")) > 0 {
				b.release("shop", "web", ci.RegistryHost+"/shop/web@"+sum(image))
			}
			return nil
		}
		b.collect(false)
		b.viewer.get(web, sum(image)).want(200)
	})
}

func TestCollectSparesImagesAfterARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t)
		var saved bytes.Buffer
		if err := b.store.Snapshot().Persist(&saved); err != nil {
			t.Fatal(err)
		}
		// The second restore is into a new cluster again, so it repeats the epoch.
		for _, content := range []string{"first", "second"} {
			image := b.member.push(web, "", content)
			b.release("shop", "web", ci.RegistryHost+"/shop/web@"+sum(image))
			time.Sleep(expired)
			b.collect(true)

			b.newCluster()
			rebased, _, err := b.store.View().Rebase(bytes.NewReader(saved.Bytes()), ci.System, state.Stamp{Wall: time.Now()})
			var restored bytes.Buffer
			if err == nil {
				err = rebased.Persist(&restored)
			}
			if err == nil {
				err = b.store.Restore(&restored)
			}
			if err != nil {
				t.Fatal(err)
			}
			b.collect(true)
			time.Sleep(time.Minute)
			later := b.member.push(web, "", content+" later")
			time.Sleep(restoreHold - time.Hour)
			b.collect(true)
			b.viewer.get(web, sum(image)).want(200)
			b.viewer.get(web, sum(later)).want(404)
			time.Sleep(time.Hour)
			b.collect(true)
			b.viewer.get(web, sum(image)).want(404)
		}
	})
}

func TestLeaderCollectsEveryHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t)
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { _ = b.nodes[0].Run(ctx, reconciletest.Monitor()) })
		defer running.Wait()
		defer stop()
		synctest.Wait()
		b.do(&state.CreateTenant{Tenant: ci.Tenant{ID: "new"}})
		c := b.user("member", "new")
		image := c.push("new/web", "", "config")
		time.Sleep(DefaultRetention - time.Hour)
		c.get("new/web", sum(image)).want(200)
		time.Sleep(3 * time.Hour)
		c.get("new/web", sum(image)).want(404)
		if n := b.log.Count("audit.image"); n != 2 {
			t.Errorf("%d audit entries, want those of the push and of one collection", n)
		}
	})
}

func TestLocalAddressServesEveryTenantsReleases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t)
		b.nodes[0].cfg.LocalAddress = "127.0.0.1:5000"
		local := client{b, nil, (*Registry).LocalHandler}
		image := local.push("web", "", "config")
		b.user("viewer", "default").get("default/web", sum(image)).want(200)
		private := b.admin.push(web, "v1", "private")
		local.get(web, sum(private)).want(404)
		local.send("GET", "_catalog", "").want(200, `["web"]`)

		b.release("bank", "web", "127.0.0.1:5000/web@"+sum(image))
		time.Sleep(expired)
		if _, err := b.nodes[0].Collect(t.Context(), b.store.View().Tenant("default"), ci.System, CollectOptions{}); err != nil {
			t.Fatal(err)
		}
		local.get("web", sum(image)).want(200)
	})
}
