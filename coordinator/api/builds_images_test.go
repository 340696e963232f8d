package api

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/slipway-ci/slipway/coordinator/identity/auth"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func (b *fixture) pushImage(token, image string, size int64) error {
	b.t.Helper()
	ref, err := name.ParseReference(strings.TrimPrefix(b.url, "http://") + "/" + image)
	if err != nil {
		b.t.Fatal(err)
	}
	img, err := random.Image(size, 1)
	if err != nil {
		b.t.Fatal(err)
	}
	return remote.Write(ref, img, remote.WithAuth(&authn.Basic{Username: "any", Password: token}), remote.WithTransport(b.client.Transport))
}

func (b *fixture) callImages(method, token, body string, status int, text string) string {
	b.t.Helper()
	got, answer := b.post("/slipway.v1."+method, token, body)
	if got != status || !strings.Contains(answer, text) {
		b.t.Fatalf("%s %s: got %d %s, want %d with %q", method, body, got, answer, status, text)
	}
	return answer
}

func TestImagesAreListedAndDeleted(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.as("bo", ci.RoleMember, "shop")
	for _, push := range []struct {
		token, image string
		size         int64
	}{{"secret-ada", "shop/web:v1", maxBody + 1}, {"secret-bo", "shop/web:v2", 10}, {"secret-bo", "shop/api:v1", 10}} {
		if err := b.pushImage(push.token, push.image, push.size); err != nil {
			t.Fatal(err)
		}
	}
	var got []string
	page := &pb.ListImagesResponse{}
	for first := true; first || page.GetNextPageToken() != ""; first = false {
		request := fmt.Sprintf(`{"page_size":2,"page_token":%q}`, page.GetNextPageToken())
		if err := protojson.Unmarshal([]byte(b.callImages("ImageService/ListImages", "secret-bo", request, 200, "")), page); err != nil {
			t.Fatal(err)
		}
		for _, i := range page.GetImages() {
			got = append(got, fmt.Sprintf("%s %v %s %s", i.GetRepository(), i.GetTags(), i.GetPushedBy(), i.GetTrust()))
		}
	}
	if want := []string{"shop/api [v1] bo member", "shop/web [v2] bo member", "shop/web [v1] ada protected"}; !slices.Equal(got, want) {
		t.Errorf("listed %q", got)
	}
	if page.GetUsedBytes() <= maxBody || page.GetRegistry() != "ci.example.com" {
		t.Errorf("the last page is %v", page)
	}
	b.callImages("ImageService/ListImages", "secret-bo", `{"page_token":"!"}`, 400, "page token")
	b.callImages("ImageService/DeleteImage", "secret-bo", `{"image":"web:v1"}`, 403, "is protected")
	b.callImages("ImageService/DeleteImage", "secret-bo", `{"image":"web"}`, 400, "NAME:TAG")
	b.callImages("ImageService/DeleteImage", "secret-bo", `{"image":"ci.example.com/shop/web:v2"}`, 200, "")
	b.callImages("ImageService/DeleteImage", "secret-bo", `{"image":"web:v2"}`, 404, "no image shop/web:v2")
	b.callImages("ImageService/CollectImages", "secret-bo", `{}`, 403, "needs the role admin")
	b.callImages("ImageService/DeleteImage", "secret-ada", fmt.Sprintf(`{"tenant":"shop","image":%q}`, page.GetImages()[0].GetRef()), 200, "")
}

func TestImageQuotaSurvivesOtherLimits(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.callImages("ImageService/SetImageQuota", "secret-ada", `{"tenant":"shop","quota_bytes":-1}`, 400, "negative")
	b.callImages("ImageService/SetImageQuota", "secret-ada", `{"tenant":"shop","quota_bytes":5000}`, 200, `"5000"`)
	b.callImages("TenantService/SetQuota", "secret-ada", `{"tenant":"shop","limit":{"running_steps":2}}`, 200, "")
	b.callImages("IdentityService/SetTenantQuota", "secret-ada", `{"tenant":"shop","max_queued":9}`, 200, "")
	if err := b.pushImage("secret-ada", "shop/web:v1", 10_000); err == nil || !strings.Contains(err.Error(), "image quota of tenant shop") {
		t.Errorf("a push beyond the quota: %v", err)
	}
	b.callImages("ImageService/SetImageQuota", "secret-ada", `{"tenant":"shop"}`, 200, fmt.Sprint(20<<30))
	if err := b.pushImage("secret-ada", "shop/web:v1", 10_000); err != nil {
		t.Error(err)
	}
	b.callImages("AdminService/ListAudit", "secret-ada", `{}`, 200, "5000 bytes of images")
}

func TestRegistryRefusesARevokedToken(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	address, _ := url.Parse(b.url + "/v2/") // the fixture's own
	address.User = url.UserPassword("any", "secret-ada")
	for _, want := range []int{http.StatusOK, http.StatusUnauthorized} {
		res, err := b.client.Get(address.String())
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		if res.StatusCode != want {
			t.Errorf("got %s, want %d", res.Status, want)
		}
		if want == http.StatusOK {
			b.as("other", ci.RoleAdmin, "")
			b.do(&state.RevokeToken{ID: b.store.View().TokenByHash(auth.Hash("secret-ada")).ID})
		}
	}
}
