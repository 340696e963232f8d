package objectstore

import (
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"encoding/pem"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func openMock(t *testing.T, server *httptest.Server, region string) *S3 {
	t.Helper()
	t.Cleanup(server.Close)
	b, err := Open(t.Context(), Config{Endpoint: server.URL, Region: region, Bucket: "b", AccessKey: "key", SecretKey: "secret", PathStyle: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	return b
}

func TestRegionAndBundleFromTheEnvironment(t *testing.T) {
	for configured, want := range map[string]string{"": "eu-north-1", "ap-south-1": "ap-south-1"} {
		server := httptest.NewTLSServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if got := r.Header.Get("Authorization"); !strings.Contains(got, "/"+want+"/s3/") {
				t.Errorf("signed with %q, want region %s", got, want)
			}
		}))
		bundle := filepath.Join(t.TempDir(), "ca.pem")
		if err := os.WriteFile(bundle, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
			t.Fatal(err)
		}
		t.Setenv("AWS_CA_BUNDLE", bundle)
		t.Setenv("AWS_REGION", "eu-north-1")
		if err := openMock(t, server, configured).Check(t.Context()); err != nil {
			t.Error(err)
		}
	}
	t.Setenv("AWS_CA_BUNDLE", os.DevNull)
	if _, err := bundleTLS(); ci.KindOf(err) != ci.Invalid {
		t.Errorf("an empty bundle: %v", err)
	}
}

func TestWrongRegionIsNoOutage(t *testing.T) {
	t.Parallel()
	for _, status := range []int{http.StatusMovedPermanently, http.StatusBadRequest} {
		b := openMock(t, httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("X-Amz-Bucket-Region", "eu-west-1")
			w.WriteHeader(status)
		})), "us-east-1")
		_, put := b.Put(t.Context(), "k", strings.NewReader("x"), 1, PutOptions{})
		_, forward := b.Do(t.Context(), httptest.NewRequest(http.MethodGet, "/b/k", nil)) //nolint:bodyclose // there is no response
		for _, err := range []error{b.Check(t.Context()), put, forward} {
			if ci.KindOf(err) != ci.Forbidden || !strings.Contains(err.Error(), "in region eu-west-1, not us-east-1") {
				t.Errorf("status %d: %v", status, err)
			}
		}
	}
}

// The mock refuses uploads without a checksum, as a bucket with Object Lock does.
func TestUploadsCarryAChecksum(t *testing.T) {
	t.Parallel()
	b := openMock(t, httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		switch sum := md5.Sum(body); {
		case r.Method == http.MethodPost:
			_, _ = io.WriteString(w, "<Result><UploadId>1</UploadId></Result>")
		case r.Header.Get("Content-Md5") != base64.StdEncoding.EncodeToString(sum[:]):
			w.WriteHeader(http.StatusBadRequest)
		}
	})), "us-east-1")
	for _, c := range []struct{ length, announced int64 }{{0, 0}, {5, 5}, {0, -1}, {5, -1}, {partSize + 1, partSize + 1}} {
		if _, err := b.Put(t.Context(), "k", bytes.NewReader(make([]byte, c.length)), c.announced, PutOptions{}); err != nil {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
