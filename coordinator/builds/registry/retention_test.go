package registry

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	oci "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestDeletingAnIndexFreesItsParts(t *testing.T) {
	arm := imageOf("arm")
	head := func(c client) { c.send("HEAD", web+"/manifests/"+sum(arm), "").want(200) }
	for name, keep := range map[string]func(*bed){
		"nothing else refers to the image": nil,
		"a tag":                            func(b *bed) { b.member.put(web, "arm", arm).want(201) },
		"another index":                    func(b *bed) { b.member.put(web, "", indexOf(oci.MediaTypeImageManifest, arm)).want(201) },
		"a release":                        func(b *bed) { b.release("shop", "web", ci.RegistryHost+"/shop/web@"+sum(arm)) },
		"protection":                       func(b *bed) { b.admin.put(web, "", arm).want(201) },
		"a copy in another repository":     func(b *bed) { b.admin.put("shop/copy", "", arm).want(201) },
		"an unfinished run": func(b *bed) {
			step, _ := b.attempt(ci.TrustMember)
			head(step)
		},
		"a later use": func(b *bed) {
			time.Sleep(markInterval)
			head(b.member)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBed(t)
				b.member.push(web, "", "arm")
				amd := b.member.push(web, "", "amd")
				inner := indexOf(oci.MediaTypeImageManifest, arm, amd)
				index := indexOf(oci.MediaTypeImageIndex, inner)
				b.member.put(web, "", inner).want(201)
				b.member.put(web, "v1", index).want(201)
				if keep != nil {
					keep(b)
				}
				time.Sleep(markInterval)
				b.member.pushBlob(web, "attestation")
				b.member.put(web, "", signatureOf(index, "attestation")).want(201)
				b.member.put(web, "", signatureOf(amd, "attestation")).want(201)

				b.member.send("DELETE", web+"/manifests/"+sum(index), "").want(202)
				b.collect(false)
				b.viewer.send("GET", web+"/blobs/"+sum("amd"), "").want(404)
				b.viewer.send("GET", web+"/blobs/"+sum("attestation"), "").want(404)
				want := keep != nil
				if b.viewer.complete(web, sum(arm)) != want {
					t.Errorf("the platform image should exist: %t", want)
				}
			})
		})
	}
}

func TestFreeReleased(t *testing.T) {
	b := newBed(t)
	finished, finish := b.attempt(ci.TrustProtected)
	running, _ := b.attempt(ci.TrustMember)
	unused := finished.push(web, "", "unused", "base")
	shared := finished.push(web, "", "shared", "base")
	kept := []string{shared, finished.push(web, "v1", "tagged"), running.push(web, "", "running")}
	unrelated := finished.push(web, "", "unrelated")
	finish()
	for _, manifest := range append([]string{unused}, kept...) {
		b.release("shop", "web", ci.RegistryHost+"/shop/web@"+sum(manifest))
	}
	b.release("shop", "worker", ci.RegistryHost+"/shop/web@"+sum(shared))
	b.admin.send("DELETE", web+"/manifests/"+sum(unused), "").want(409, "`slipway release rm r1 --service web`")

	list := b.store.View().Releases("web")
	for _, r := range list {
		b.do(&state.DeleteReleases{Releases: []string{r.ID}})
	}
	freed, err := b.nodes[0].FreeReleased(t.Context(), b.shop(), ci.System, list)
	if err != nil || freed.Bytes != int64(len(unused)+len("unused")) {
		t.Fatalf("freed %+v: %v", freed, err)
	}
	b.viewer.send("GET", web+"/blobs/"+sum("unused"), "").want(404)
	for _, manifest := range append(kept, unrelated) {
		if !b.viewer.complete(web, sum(manifest)) {
			t.Errorf("%s was deleted", manifest)
		}
	}
	for _, want := range []string{"r2 remains, because the release worker/r1", "r3 remains, because it has the tag v1", "r4 remains"} {
		if !strings.Contains(strings.Join(freed.Remaining, "\n"), want) {
			t.Errorf("%q lacks %q", freed.Remaining, want)
		}
	}
}

// A member cannot collect garbage, so the push that follows the quota's advice must do it.
func TestPushAtTheQuotaCollectsAfterADeletion(t *testing.T) {
	b := newBed(t)
	b.nodes[1] = b.nodes[0]
	b.do(&state.SetImageQuota{Tenant: "shop", Bytes: 15_000})
	old := b.member.push(web, "v1", strings.Repeat("a", 10_000))
	layer := strings.Repeat("b", 10_000)
	upload := web + "/blobs/uploads/?digest=" + sum(layer)
	b.member.send("POST", upload, layer).want(403, "slipway image rm NAME@DIGEST")
	b.member.send("DELETE", web+"/manifests/"+sum(old), "").want(202)
	b.member.send("POST", upload, layer).want(201)
}
