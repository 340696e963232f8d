package github_test

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
)

// GitHub refuses a push to .github/workflows by a token without the permission workflows. Only the merge queue needs it.
// Neither needs the permissions with which Slipway registers runners.
func TestJobsCannotChangeWorkflows(t *testing.T) {
	requested := make(chan map[string]string, 1)
	mux := http.NewServeMux()
	mux.HandleFunc("GET /api/v3/repos/acme/api/installation", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"id": 1, "permissions": {"contents": "write", "checks": "write", "workflows": "write",
			"administration": "write", "organization_self_hosted_runners": "write"}}`)
	})
	mux.HandleFunc("POST /api/v3/app/installations/1/access_tokens", func(w http.ResponseWriter, r *http.Request) {
		var body struct{ Permissions map[string]string }
		if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
			t.Error(err)
		}
		requested <- body.Permissions
		_, _ = io.WriteString(w, `{"token": "token"}`)
	})
	mux.HandleFunc("GET /api/v3/repos/acme/api", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "{}") })
	server := httptest.NewServer(mux)
	defer server.Close()
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	keyFile := pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})
	app := open(t, forge.Config{URL: server.URL, AppID: 1, AppKey: string(keyFile)}).(interface {
		forge.Merges
		JobCredentials(context.Context, string) (forge.Credentials, error)
	})

	if _, err := app.JobCredentials(t.Context(), "acme/api"); err != nil {
		t.Fatal(err)
	}
	if got := <-requested; !maps.Equal(got, map[string]string{"contents": "write", "checks": "write"}) {
		t.Errorf("a job's token has the permissions %v", got)
	}
	if _, err := app.PushCredentials(t.Context(), "acme/api"); err != nil {
		t.Fatal(err)
	}
	if got := <-requested; !maps.Equal(got, map[string]string{"contents": "write", "checks": "write", "workflows": "write"}) {
		t.Errorf("the merge queue's token has the permissions %v", got)
	}
}
