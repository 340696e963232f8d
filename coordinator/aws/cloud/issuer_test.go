package cloud

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/s3dev/s3devtest"
	"github.com/slipway-ci/slipway/shared/service"
)

var api = service.Key{Environment: "beta", Service: "api"}

// fakeStore records requests. It opens no connection.
type fakeStore struct {
	endpoint string

	mu      sync.Mutex
	asked   objectstore.RoleRequest
	created []string
	errs    []error // for the next calls of CreateBucket
}

func (f *fakeStore) Location() objectstore.Location {
	u, _ := url.Parse(f.endpoint)
	return objectstore.Location{Endpoint: *u, Region: "eu-north-1"}
}

func (f *fakeStore) CreateBucket(_ context.Context, name string) (err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.errs) > 0 {
		err, f.errs = f.errs[0], f.errs[1:]
		return err
	}
	f.created = append(f.created, name)
	return nil
}

func (f *fakeStore) AssumeRole(_ context.Context, r objectstore.RoleRequest) (objectstore.Credentials, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.asked = r
	return objectstore.Credentials{AccessKeyID: "key"}, nil
}

const (
	aws, minio        = "https://s3.eu-north-1.amazonaws.com", "https://minio.example.com"
	bucketRole, bound = "arn:aws-cn:iam::1:role/buckets", "arn:aws:iam::1:role/shop"
)

func TestWhatIsAskedOfSTS(t *testing.T) {
	prefix := service.ServiceBucketPrefix(service.BucketPrefix("c", "shop", "beta"), "api", 0)
	names := func(n int) (list []string) {
		for i := range n {
			list = append(list, service.BucketName(prefix, fmt.Sprint(strings.Repeat("r", 38), i)))
		}
		return list
	}
	for name, c := range map[string]struct {
		endpoint, bucketRole, role string
		buckets                    []string
		wantRole, wantPolicy       string
		wantError                  string
	}{
		"buckets on AWS":    {aws, bucketRole, "", []string{"b"}, bucketRole, `"Resource":["arn:aws-cn:s3:::b","arn:aws-cn:s3:::b/*"]`, ""},
		"a bound role":      {aws, bucketRole, bound, []string{"b"}, bound, "", ""},
		"no bucket role":    {aws, "", "", []string{"b"}, "", "", "set store.bucket_role"},
		"nothing":           {aws, bucketRole, "", nil, "", "", "has no resources"},
		"a role on MinIO":   {minio, "", bound, nil, "", "", "only when the cluster's store is Amazon S3"},
		"both on MinIO":     {minio, "", bound, []string{"b"}, anyRole, `"arn:aws:s3:::b/*"`, ""},
		"the most buckets":  {minio, "", "", names(10), anyRole, names(10)[9], ""},
		"a large rollout":   {minio, "", "", names(20), anyRole, `"arn:aws:s3:::` + prefix + `*"`, ""},
		"a similar address": {"https://s3.amazonaws.com.example.com", "", bound, nil, "", "", "only when"},
	} {
		store := &fakeStore{endpoint: c.endpoint}
		access := service.CloudAccess{Key: api, Tenant: "shop", Role: c.role, Buckets: c.buckets}
		got, err := (&Issuer{Store: store, BucketRole: c.bucketRole}).Issue(t.Context(), access)
		r := store.asked
		switch {
		case c.wantError != "":
			if err == nil || !strings.Contains(err.Error(), c.wantError) || r.Role != "" {
				t.Errorf("%s: got %v after asking %+v", name, err, r)
			}
		case err != nil || got.Access != access.Digest() || r.Role != c.wantRole || r.Session != "beta.api" ||
			!strings.Contains(r.Policy, c.wantPolicy) || (r.Policy == "") != (c.wantPolicy == "") || len(r.Policy) > maxPolicy:
			t.Errorf("%s: got %+v, %v after asking %+v", name, got, err, r)
		}
	}
}

func TestAddEnv(t *testing.T) {
	type env = map[string]string
	for endpoint, want := range map[string]string{aws: "", minio: minio, "http://127.0.0.1:9000": "http://169.254.170.3"} {
		issuer := &Issuer{Store: &fakeStore{endpoint: endpoint}}
		got, plain := env{service.CredentialsVariable: service.CredentialsPath}, env{}
		own := env{service.CredentialsVariable: "/", "AWS_REGION": "a", "AWS_DEFAULT_REGION": "b", "AWS_ENDPOINT_URL_S3": "c"}
		kept := maps.Clone(own)
		for _, e := range []env{got, plain, own} {
			issuer.AddEnv(e)
		}
		if got["AWS_ENDPOINT_URL_S3"] != want || got["AWS_REGION"] != "eu-north-1" || len(plain) > 0 || !maps.Equal(own, kept) {
			t.Errorf("%s: got %v, %v and %v", endpoint, got, plain, own)
		}
	}
}

func TestBucketNames(t *testing.T) {
	prefix := service.BucketPrefix("c", "shop", "beta")
	if got := service.BucketName(prefix, "uploads"); got != "slipway-svc-zzo7gsxslfoazfx3-uploads" {
		t.Errorf("the name is %s; existing data is found by the old one", got)
	}
	if service.BucketPrefix("c", "a-b", "c") == service.BucketPrefix("c", "a", "b-c") {
		t.Error("two tenants share a prefix")
	}
	seen := map[string]bool{}
	for _, resource := range []string{strings.Repeat("a", 34), strings.Repeat("a", 40), strings.Repeat("a", 39) + "b", "s3alias", "x-an"} {
		name := service.BucketName(prefix, resource)
		if len(name) > 63 || seen[name] || strings.HasSuffix(name, "-s3alias") || strings.HasSuffix(name, "-an") {
			t.Errorf("%s gets the name %s", resource, name)
		}
		seen[name] = true
	}
}

// checkStore creates two buckets in a real store, and checks the credentials for the first.
func checkStore(t *testing.T, cfg objectstore.Config) (*objectstore.S3, objectstore.Credentials, string) {
	store, err := objectstore.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(store.Close)
	prefix := service.BucketPrefix("c", "shop", "beta")
	own, other := service.BucketName(prefix, "uploads"), service.BucketName(prefix, "uploads-2")
	for _, name := range []string{own, other, own} {
		if err := store.CreateBucket(t.Context(), name); err != nil {
			t.Fatal(err)
		}
	}
	c, err := (&Issuer{Store: store}).Issue(t.Context(), service.CloudAccess{Key: api, Tenant: "shop", Role: bound, Buckets: []string{own}})
	if err != nil {
		t.Fatal(err)
	}
	keys := objectstore.Credentials{AccessKeyID: c.AccessKeyID, SecretAccessKey: c.SecretAccessKey, SessionToken: c.SessionToken, Expiration: c.Expiration}
	objectstoretest.CheckScope(t, cfg, keys, own, other)
	return store, keys, own
}

func TestEmbeddedStore(t *testing.T) {
	cfg := s3devtest.Start(t)
	checkAgentScopes(t, cfg)
	store, keys, own := checkStore(t, cfg)
	wide := objectstore.RoleRequest{Role: anyRole, Session: "s", Policy: sessionPolicy(anyRole, []string{"*"}, nil), Duration: credentialsLife}
	other, err := store.AssumeRole(t.Context(), wide)
	if err != nil {
		t.Fatal(err)
	}
	mixed := keys
	mixed.SessionToken = other.SessionToken
	if _, err := objectstoretest.OpenAs(t, cfg, own, mixed).List(t.Context(), "", ""); ci.KindOf(err) != ci.Forbidden {
		t.Errorf("with another session's token: %v", err)
	}
	if _, err := objectstoretest.OpenAs(t, cfg, own, keys).AssumeRole(t.Context(), wide); ci.KindOf(err) != ci.Forbidden {
		t.Errorf("a session asks for a wider one: %v", err)
	}
	wide.Policy = ""
	if _, err := store.AssumeRole(t.Context(), wide); ci.KindOf(err) != ci.Invalid {
		t.Errorf("without a policy: %v", err)
	}
}
