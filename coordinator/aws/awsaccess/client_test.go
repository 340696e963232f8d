package awsaccess

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/service"
)

const role = "arn:aws:iam::210987654321:role/slipway"

func clientOf(t *testing.T, endpoint string) *Client {
	t.Helper()
	store, err := objectstore.Open(t.Context(), objectstore.Config{Endpoint: endpoint, Region: "us-east-1", Bucket: "b", AccessKey: "a", SecretKey: "s"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(store.Close)
	return New(store)
}

func TestStoreThatIgnoresRolesIsRefused(t *testing.T) {
	for name, c := range map[string]struct {
		status  int
		account string
		refused bool
	}{
		"no GetCallerIdentity": {http.StatusBadRequest, "", true},
		"another account":      {http.StatusOK, "123456789012", true},
		"the role's account":   {http.StatusOK, "210987654321", false},
	} {
		t.Run(name, func(t *testing.T) {
			sts := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.FormValue("Action") == "AssumeRole" {
					fmt.Fprint(w, `<R><AssumeRoleResult><Credentials><AccessKeyId>k</AccessKeyId><SecretAccessKey>s</SecretAccessKey>`+
						`<Expiration>2030-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleResult></R>`)
					return
				}
				w.WriteHeader(c.status)
				fmt.Fprintf(w, `<R><GetCallerIdentityResult><Account>%s</Account></GetCallerIdentityResult></R>`, c.account)
			}))
			defer sts.Close()
			err := clientOf(t, sts.URL).CheckAccount(t.Context(), "prod", service.AWSAccount{Role: role, Region: "eu-west-1"})
			if (err != nil) != c.refused || (c.refused && ci.KindOf(err) != ci.Unsupported) {
				t.Errorf("got %v", err)
			}
		})
	}
}

// RegistryRequest calls nothing, so the store's endpoint is only a name.
func TestTokenIsOnlyForECR(t *testing.T) {
	client := clientOf(t, "https://s3.us-east-1.amazonaws.com")
	for host, region := range map[string]string{
		"123456789012.dkr.ecr.eu-west-1.amazonaws.com":             "eu-west-1",
		"123456789012.dkr.ecr-fips.us-east-2.amazonaws.com":        "us-east-2",
		"123456789012.dkr-ecr.eu-north-1.on.aws":                   "eu-north-1",
		"123456789012.dkr.ecr.eu-west-1.amazonaws.com.example.com": "",
		"public.ecr.aws": "",
	} {
		request, got, err := client.RegistryRequest("shop", host, role)
		if got != region || (err == nil) != (region != "") {
			t.Errorf("%s: got region %q, %v", host, got, err)
		}
		narrowed := strings.Contains(request.Policy, "arn:aws:ecr:"+region+":123456789012:repository/*")
		if err == nil && (!narrowed || request.ExternalID != "slipway:registry:shop") {
			t.Errorf("%s: asks for %+v", host, request)
		}
	}
}

func TestCacheServesOnlyRecentValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c cache[int]
		loads := 0
		get := func(err error) int {
			value, _ := c.get(t.Context(), "key", func(context.Context) (int, error) {
				loads++
				return loads, err
			})
			return value
		}
		get(context.DeadlineExceeded)
		first := get(nil)
		time.Sleep(reuse - time.Second)
		again := get(nil)
		time.Sleep(time.Second)
		renewed := get(nil)
		if first != 2 || again != 2 || renewed != 3 {
			t.Errorf("got the values %d, %d and %d, want 2, 2 and 3", first, again, renewed)
		}
	})
}

func TestRefusalKinds(t *testing.T) {
	for name, c := range map[string]struct {
		status int
		body   string
		want   ci.Kind
	}{
		"denied":      {400, `{"__type":"com.amazon.coral.service#AccessDeniedException","Message":"no"}`, ci.Forbidden},
		"throttled":   {400, `{"__type":"ThrottlingException","message":"Rate exceeded"}`, ci.Unavailable},
		"bad gateway": {502, `<html>`, ci.Unavailable},
		"invalid":     {400, `{"__type":"InvalidParameterException"}`, ci.Invalid},
	} {
		err := refusal("ecr:GetAuthorizationToken", c.status, []byte(c.body))
		if ci.KindOf(err) != c.want {
			t.Errorf("%s: %v is %s, want %s", name, err, ci.KindOf(err), c.want)
		}
	}
}
