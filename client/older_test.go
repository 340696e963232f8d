package client

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestServiceOfALaterRelease(t *testing.T) {
	t.Parallel()
	old := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(old.Close)
	_, err := Service(newClient(t, old.URL), slipwayv1connect.NewSecretServiceClient).ListSecrets(t.Context(), &pb.ListSecretsRequest{})
	if ci.KindOf(err) != ci.Unsupported || !strings.Contains(err.Error(), "does not support SecretService/ListSecrets: upgrade all coordinators") {
		t.Errorf("got %v", err)
	}
}

func TestNoCacheIsNeverIgnored(t *testing.T) {
	t.Parallel()
	// The server accepts any binary request, and refuses the field in JSON.
	old := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		w.Header().Set("Content-Type", r.Header.Get("Content-Type"))
		if strings.Contains(string(body), `"noCache"`) {
			w.WriteHeader(http.StatusBadRequest)
			_, _ = io.WriteString(w, `{"code":"invalid_argument","message":"unknown field \"noCache\""}`)
		}
	}))
	t.Cleanup(old.Close)
	c := newClient(t, old.URL)
	errs := map[string]error{}
	_, errs["SubmitRun"] = c.Runs().SubmitRun(t.Context(), &pb.SubmitRunRequest{NoCache: true})
	_, errs["RunRepo"] = Service(c, slipwayv1connect.NewRepoServiceClient).RunRepo(t.Context(), &pb.RunRepoRequest{NoCache: true})
	_, errs["RepeatRun"] = Service(c, slipwayv1connect.NewWorkflowServiceClient).RepeatRun(t.Context(), &pb.RepeatRunRequest{NoCache: new(true)})
	for method, err := range errs {
		if ci.KindOf(err) != ci.Unsupported {
			t.Errorf("%s: got %v", method, err)
		}
	}
}

func TestOlderServerStartsALabeledRun(t *testing.T) {
	t.Parallel()
	old := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		w.Header().Set("Content-Type", r.Header.Get("Content-Type"))
		for _, field := range []string{"parentSha", "checkTriggers"} {
			if strings.Contains(string(body), field) {
				w.WriteHeader(http.StatusBadRequest)
				_, _ = io.WriteString(w, `{"code":"invalid_argument","message":"unknown field \"`+field+`\""}`)
				return
			}
		}
		_, _ = io.WriteString(w, `{"run":`+string(body)+`}`)
	}))
	t.Cleanup(old.Close)
	req := &pb.SubmitRunRequest{Labels: map[string]string{"order": "1"}, ParentSha: "abc", CheckTriggers: true}
	res, err := newClient(t, old.URL).Runs().SubmitRun(t.Context(), req)
	if err != nil || res.GetRun().GetLabels()["order"] != "1" {
		t.Errorf("got %v, %v", res, err)
	}
}
