package objectstoretest

import (
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

// OpenAs opens a bucket of cfg's store with temporary credentials. It sets environment variables.
func OpenAs(t *testing.T, cfg objectstore.Config, bucket string, c objectstore.Credentials) *objectstore.S3 {
	t.Helper()
	none := filepath.Join(t.TempDir(), "none")
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": c.AccessKeyID, "AWS_SECRET_ACCESS_KEY": c.SecretAccessKey, "AWS_SESSION_TOKEN": c.SessionToken,
		"AWS_PROFILE": "", "AWS_CONFIG_FILE": none, "AWS_SHARED_CREDENTIALS_FILE": none, "AWS_EC2_METADATA_DISABLED": "true",
	} {
		t.Setenv(name, value)
	}
	cfg.Bucket, cfg.AccessKey, cfg.SecretKey = bucket, "", ""
	b, err := objectstore.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	return b
}

// CheckScope checks that credentials can use the objects of the bucket own, and nothing of
// cfg's bucket and of the bucket other. All three must exist.
func CheckScope(t *testing.T, cfg objectstore.Config, c objectstore.Credentials, own, other string) {
	t.Helper()
	ctx := t.Context()
	if left := time.Until(c.Expiration); left <= 0 || left > 2*time.Hour {
		t.Errorf("the credentials expire at %s", c.Expiration)
	}
	b := OpenAs(t, cfg, own, c)
	for _, size := range []int{5, 9 << 20} { // the second is uploaded in parts
		if _, err := b.Put(ctx, "dir/key", strings.NewReader(strings.Repeat("x", size)), int64(size), objectstore.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	if r, err := b.Get(ctx, "dir/key", 0, 3); err != nil {
		t.Error(err)
	} else if got, _ := io.ReadAll(r); r.Close() != nil || string(got) != "xxx" {
		t.Errorf("read %q", got)
	}
	if list, err := b.List(ctx, "", ""); err != nil || len(list) != 1 {
		t.Errorf("listed %v, %v", list, err)
	}
	if err := b.Delete(ctx, "dir/key"); err != nil {
		t.Error(err)
	}
	forbidden := func(what string, err error) {
		t.Helper()
		if ci.KindOf(err) != ci.Forbidden {
			t.Errorf("%s: got %v, want it forbidden", what, err)
		}
	}
	forbidden("creating a bucket", b.CreateBucket(ctx, "slipway-extra"))
	for _, name := range []string{cfg.Bucket, other} {
		root := cfg
		root.Bucket = name
		owner, err := objectstore.Open(ctx, root)
		if err == nil {
			defer owner.Close()
			_, err = owner.Put(ctx, "private", strings.NewReader("x"), 1, objectstore.PutOptions{})
		}
		if err != nil {
			t.Fatal(err)
		}
		foreign := OpenAs(t, cfg, name, c)
		_, err = foreign.Get(ctx, "private", 0, -1)
		forbidden("reading "+name, err)
		_, err = foreign.List(ctx, "", "")
		forbidden("listing "+name, err)
		_, err = foreign.Put(ctx, "key", strings.NewReader("x"), 1, objectstore.PutOptions{})
		forbidden("writing "+name, err)

		req, _ := http.NewRequestWithContext(ctx, http.MethodPut, fmt.Sprintf("http://store/%s/copy", own), nil)
		req.Header.Set("X-Amz-Copy-Source", name+"/private")
		if res, err := b.Do(ctx, req); err != nil || res.Body.Close() != nil || res.StatusCode != http.StatusForbidden {
			t.Errorf("copying from %s: got %v, %v, want it forbidden", name, res, err)
		}
	}
}
