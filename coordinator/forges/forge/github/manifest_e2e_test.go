//go:build e2e

package github_test

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/github"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

// The server answers with the example of GitHub's API description.
func TestE2EConvertManifest(t *testing.T) {
	t.Parallel()
	var description struct {
		Components struct {
			Examples map[string]struct{ Value json.RawMessage }
		}
	}
	text, err := os.ReadFile(needs.Cached(t, "octokit-24.0.0-7.6.1/node_modules/@octokit/openapi/generated/api.github.com.json",
		".ci/install/forges"))
	if err = errors.Join(err, json.Unmarshal(text, &description)); err != nil {
		t.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /api/v3/app-manifests/good/conversions", func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			t.Error("the request has credentials")
		}
		w.WriteHeader(http.StatusCreated)
		_, _ = w.Write(description.Components.Examples["integration-from-manifest"].Value)
	})
	server := httptest.NewServer(mux)
	defer server.Close()
	app, err := github.ConvertManifest(t.Context(), forge.Config{URL: server.URL}, "good")
	if err != nil || app.ID == 0 || !strings.Contains(app.WebURL, "/apps/") || app.Key == "" || app.WebhookSecret == "" {
		t.Errorf("got %+v, %v", app, err)
	}
	if _, err := github.ConvertManifest(t.Context(), forge.Config{URL: server.URL}, "used"); !errors.Is(err, forge.ErrNotFound) {
		t.Errorf("an unknown code gives %v", err)
	}
}
