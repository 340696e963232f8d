package gitea_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/gitea"
)

func open(t testing.TB, url string) forge.Hosted {
	t.Helper()
	f, err := gitea.New(forge.Config{URL: url, Token: "token"})
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestAcceptsForgejoHeaders(t *testing.T) {
	body := []byte(`{"repository":{"full_name":"a/b"},"ref":"topic","ref_type":"branch"}`)
	header := http.Header{"X-Forgejo-Event": {"delete"}, "X-Forgejo-Delivery": {"7"}, "X-Forgejo-Signature": {forgetest.Signature(body, "secret")}}
	got, err := open(t, "https://forge.test").ParseWebhook(header, body, "secret")
	if want := (forge.Event{Delivery: "7", Kind: forge.EventPush, Name: "delete", Repo: "a/b", Ref: "refs/heads/topic"}); err != nil || got != want {
		t.Errorf("ParseWebhook = %+v, %v; want %+v", got, err, want)
	}
}

// A proxy's maintenance page must not read as a repository without branches.
func TestPageInPlaceOfJSONIsUnavailable(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<html>Back soon</html>") }))
	defer server.Close()
	if refs, err := open(t, server.URL).Refs(t.Context(), "a/b"); !errors.Is(err, forge.ErrUnavailable) {
		t.Errorf("Refs = %v, %v", refs, err)
	}
}

func FuzzParseWebhook(f *testing.F) {
	forgetest.FuzzWebhooks(f, open(f, "https://forge.test"), func(event, signature string) http.Header {
		return http.Header{"X-Gitea-Event": {event}, "X-Gitea-Signature": {signature}}
	})
}

func TestLabelsOfAPullRequest(t *testing.T) {
	body := []byte(`{"action":"opened","repository":{"full_name":"a/b"},"pull_request":{"number":1,"labels":[{"name":"a b"},{"name":"c"}]}}`)
	header := http.Header{"X-Gitea-Event": {"pull_request"}, "X-Gitea-Delivery": {"7"}, "X-Gitea-Signature": {forgetest.Signature(body, "secret")}}
	if got, err := open(t, "https://forge.test").ParseWebhook(header, body, "secret"); err != nil || !slices.Equal(got.PullRequest.Labels, []string{"a b", "c"}) {
		t.Errorf("ParseWebhook = %+v, %v", got.PullRequest, err)
	}
}
