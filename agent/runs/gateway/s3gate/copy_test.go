package s3gate_test

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

// `aws s3 cp` and `aws s3 mv` from key to key copy by parts from 8 MiB on, ask for tags
// before, and send headers about what to take along.
func TestCopyByParts(t *testing.T) {
	s := newFixture(t)
	c := s.client(t, access, secret)
	data := make([]byte, 11<<20)
	if _, err := rand.Read(data); err != nil {
		t.Fatal(err)
	}
	from, to := prefix+"/from", prefix+"/to"
	if _, err := c.Put(t.Context(), from, bytes.NewReader(data), int64(len(data)), objectstore.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	ask := func(method, target, body string, headers ...string) string {
		t.Helper()
		req := request(t, method, s.at(target), body, headers...)
		resp, err := c.Do(t.Context(), req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		answer, err := io.ReadAll(resp.Body)
		if err != nil || resp.StatusCode != http.StatusOK {
			t.Fatalf("%s %s: %s, %v\n%s", method, target, resp.Status, err, answer)
		}
		return string(answer)
	}
	element := func(text, name string) string {
		_, text, _ = strings.Cut(text, "<"+name+">")
		text, _, _ = strings.Cut(text, "</"+name+">")
		return text
	}
	if tags := ask(http.MethodGet, from+"?tagging", ""); !strings.Contains(tags, "<TagSet/>") {
		t.Errorf("tags: %s", tags)
	}
	source := "/" + s.bucket + "/" + from
	ask(http.MethodPut, prefix+"/whole", "", "X-Amz-Copy-Source", source, "X-Amz-Object-Annotation-Directive", "EXCLUDE", "X-Amz-Tagging-Directive", "REPLACE")
	begun := ask(http.MethodPost, to+"?uploads", "")
	upload, list := element(begun, "UploadId"), ""
	for i, part := range []string{"bytes=0-8388607", "bytes=8388608-11534335"} {
		copied := ask(http.MethodPut, fmt.Sprintf("%s?partNumber=%d&uploadId=%s", to, i+1, upload), "", "X-Amz-Copy-Source", source, "X-Amz-Copy-Source-Range", part)
		list += fmt.Sprintf("<Part><PartNumber>%d</PartNumber><ETag>%s</ETag></Part>", i+1, element(copied, "ETag"))
	}
	ask(http.MethodPost, to+"?uploadId="+upload, "<CompleteMultipartUpload>"+list+"</CompleteMultipartUpload>")
	for _, key := range []string{to, prefix + "/whole"} {
		r, err := s.real.Get(t.Context(), key, 0, -1)
		if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(r)
		if err != nil || !bytes.Equal(got, data) || r.Close() != nil {
			t.Errorf("%s has %d bytes, want %d: %v", key, len(got), len(data), err)
		}
	}
}
