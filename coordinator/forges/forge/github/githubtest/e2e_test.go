//go:build e2e

package githubtest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
)

// recorder keeps the failures that the double reports.
type recorder struct {
	testing.TB
	failures string
}

func (r *recorder) Errorf(format string, args ...any) { r.failures += fmt.Sprintf(format, args...) }

// The other tests rely on the double to notice a departure from GitHub's description.
func TestE2EGitHubDoubleValidates(t *testing.T) {
	t.Parallel()
	rec := &recorder{TB: t}
	s := Start(rec, Token)
	repo := "/api/v3/repos/" + s.CreateRepo(t, "repo")
	expect := func(want string) {
		t.Helper()
		if !strings.Contains(rec.failures, want) {
			t.Errorf("failures %q lack %q", rec.failures, want)
		}
		rec.failures = ""
	}
	for _, c := range []struct{ method, path, body, want string }{
		{"POST", "/statuses/abc", `{"state":"canceled"}`, "invalid request"},
		{"POST", "/statuses/abc", `{"state":"error","url":"x"}`, "undeclared property: request.url"},
		{"GET", "/pulls?limit=5", "", "undeclared query parameter: limit"},
		{"GET", "/statuses", "", "no route"},
	} {
		req := httptest.NewRequest(c.method, repo+c.path, strings.NewReader(c.body))
		req.Header.Set("Content-Type", "application/json")
		req.Header.Set("Authorization", "Bearer "+s.Token(forgetest.Owner))
		s.ServeHTTP(httptest.NewRecorder(), req)
		expect(c.want)
	}
	for want, result := range map[string]object{"invalid response": {"id": "text"}, "undeclared property: response.nick": {"nick": "x"}} {
		req := &request{Request: httptest.NewRequest("GET", "/user", nil), server: s}
		req.Header.Set("Authorization", "Bearer "+s.Token(forgetest.Owner))
		s.serveAPI(httptest.NewRecorder(), req, newRoute("GET /user", none, func(*request) (int, any) { return http.StatusOK, result }), nil)
		expect(want)
	}
	s.example("push", object{"head_commit": object{"sha": "x"}})
	expect("no published push payload")
}
