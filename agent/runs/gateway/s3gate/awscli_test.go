package s3gate_test

import (
	"crypto/hmac"
	"crypto/md5"
	"crypto/sha1"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

func TestAWSCLI(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	needs.Program(t, "aws")
	s := newFixture(t)
	file, object := filepath.Join(t.TempDir(), "file"), "s3://"+s.bucket+"/"+prefix+"/a ü+b"
	if err := os.WriteFile(file, []byte("content"), 0o600); err != nil {
		t.Fatal(err)
	}
	aws := func(args ...string) (string, error) {
		cmd := exec.CommandContext(t.Context(), "aws", append([]string{"--endpoint-url", s.endpoint}, args...)...)
		cmd.Env = []string{
			"PATH=" + os.Getenv("PATH"), "HOME=" + os.Getenv("HOME"), "LC_ALL=C.UTF-8", "AWS_EC2_METADATA_DISABLED=true",
			"AWS_CONFIG_FILE=" + os.DevNull, "AWS_SHARED_CREDENTIALS_FILE=" + os.DevNull,
			"AWS_ACCESS_KEY_ID=" + access, "AWS_SECRET_ACCESS_KEY=" + secret, "AWS_DEFAULT_REGION=us-east-1",
		}
		out, err := cmd.CombinedOutput()
		return strings.TrimSpace(string(out)), err
	}
	out, err := aws("s3", "cp", "--sse", "AES256", "--checksum-algorithm", "SHA512", file, object)
	if err != nil && (strings.Contains(out, "Unknown options") || strings.Contains(out, "Invalid choice")) {
		t.Log("this version of the AWS CLI has no SHA-512")
		out, err = aws("s3", "cp", "--sse", "AES256", file, object)
	}
	if err != nil {
		t.Fatalf("aws s3 cp: %v\n%s", err, out)
	}
	link, err := aws("s3", "presign", object)
	if err != nil || !strings.HasPrefix(link, s.endpoint+"/") {
		t.Fatalf("aws s3 presign: %v\n%s", err, link)
	}
	if status, body := do(t, request(t, http.MethodGet, link, "")); status != http.StatusOK || body != "content" {
		t.Errorf("GET %s: %d %s", link, status, body)
	}
}

func TestPresignedV2(t *testing.T) {
	t.Parallel()
	s, _ := fakeFixture(t)
	// presign signs a PUT as boto3 does, with the headers as parameters.
	presign := func(key string, lifetime time.Duration) string {
		expires := time.Now().Add(lifetime).Unix()
		mac := hmac.New(sha1.New, []byte(secret))
		_, _ = fmt.Fprintf(mac, "PUT\n\ntext/plain\n%d\nx-amz-meta-a:b\n/bucket/%s", expires, key)
		return fmt.Sprintf("%s?AWSAccessKeyId=%s&Expires=%d&content-type=text%%2Fplain&x-amz-meta-a=b&Signature=%s",
			s.at(key), access, expires, url.QueryEscape(base64.StdEncoding.EncodeToString(mac.Sum(nil))))
	}
	const mismatch = "SignatureDoesNotMatch"
	good := presign(prefix+"/a", time.Hour)
	for name, c := range map[string]struct{ method, url, code string }{
		"valid":            {http.MethodPut, good, ""},
		"other method":     {http.MethodDelete, good, mismatch},
		"other key":        {http.MethodPut, strings.Replace(good, "/a?", "/b?", 1), mismatch},
		"other metadata":   {http.MethodPut, strings.Replace(good, "meta-a=b", "meta-a=c", 1), mismatch},
		"other operation":  {http.MethodPut, good + "&partNumber=1&uploadId=1", mismatch},
		"other access key": {http.MethodPut, strings.Replace(good, access, "OTHER", 1), "InvalidAccessKeyId"},
		"expired":          {http.MethodPut, presign(prefix+"/a", -time.Hour), "AccessDenied"},
		"outside":          {http.MethodPut, presign("elsewhere", time.Hour), "AccessDenied"},
	} {
		wantCode(t, name, request(t, c.method, c.url, "x"), c.code)
	}
}

func TestStoreThatRequiresAChecksum(t *testing.T) {
	t.Parallel()
	for _, size := range []int{0, 5, 3 << 20} {
		content := strings.Repeat("x", size)
		sum := md5.Sum([]byte(content))
		store := &fakeStore{answer: func(r *http.Request) *http.Response {
			if r.Header.Get("Content-Md5") != base64.StdEncoding.EncodeToString(sum[:]) {
				return response(http.StatusBadRequest, "<Error><Code>InvalidRequest</Code><Message>Content-MD5 is required</Message></Error>")
			}
			return response(http.StatusOK, "")
		}}
		s := &fixture{bucket: "bucket", retryTimeout: time.Minute, spool: t.TempDir()}
		s.serve(t, store)
		for _, want := range []int{2, 1} { // the gate remembers
			r := request(t, http.MethodPut, s.at(prefix+"/a"), content)
			theStep().sign(r, hashOf(content))
			wantCode(t, fmt.Sprint(size, " bytes"), r, "")
			if seen := store.take(); len(seen) != want || !strings.HasSuffix(seen[want-1], content) {
				t.Errorf("%d bytes: the store saw %d requests, want %d with the complete body", size, len(seen), want)
			}
		}
	}
}
