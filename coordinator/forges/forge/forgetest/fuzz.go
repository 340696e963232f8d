package forgetest

import (
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
)

// FuzzWebhooks feeds correctly signed bodies to a parser, which must reject each as
// invalid or return an event that has what its kind promises.
func FuzzWebhooks(f *testing.F, parser forge.Webhooks, header func(event, signature string) http.Header) {
	sha := `"` + strings.Repeat("a", 40) + `"`
	for event, fields := range map[string]string{
		"push":          `"ref":"refs/tags/v1","before":` + sha + `,"after":` + sha + `,"head_commit":{"id":` + sha + `}`,
		"delete":        `"ref":"main","ref_type":"branch"`,
		"pull_request":  `"action":"opened","pull_request":{"number":1,"head":{"sha":` + sha + `,"repo":null}}`,
		"issue_comment": `"action":"created","is_pull":true,"issue":{"number":1,"pull_request":{}},"comment":{"id":1,"issue_url":"a/1"}`,
		"check_run":     `"action":"rerequested","check_run":{"head_sha":` + sha + `}`,
		"check_suite":   `"action":"rerequested","check_suite":null`,
	} {
		f.Add(event, []byte(`{"repository":{"full_name":"a/b"},`+fields+`}`))
		f.Add(event, []byte(`{"action":"created"}`))
	}
	f.Fuzz(func(t *testing.T, name string, body []byte) {
		e, err := parser.ParseWebhook(header(name, Signature(body, "secret")), body, "secret")
		if err != nil {
			if !errors.Is(err, forge.ErrInvalid) {
				t.Errorf("unclassified error: %v", err)
			}
			return
		}
		_, _, repoErr := forge.SplitRepo(e.Repo)
		isRef := e.Kind == forge.EventPush || e.Kind == forge.EventTag || e.Kind == forge.EventRelease
		if repoErr != nil && e.Kind != forge.EventOther || isRef != forge.IsRef(e.Ref) || e.After != "" && !forge.IsCommit(e.After) ||
			(e.Kind == forge.EventPullRequest) != (e.PullRequest != nil) || (e.Kind == forge.EventComment) != (e.Comment != nil) ||
			(e.Kind == forge.EventRerun) != (e.Rerun != nil) {
			t.Errorf("inconsistent event: %+v", e)
		}
	})
}
