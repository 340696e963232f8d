package api

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

func TestMergeQueueControls(t *testing.T) {
	t.Parallel()
	b, key := newFixture(t), ci.Sealed{Key: "queue-key", Data: []byte("d")}
	b.do(&state.CreateTenant{Tenant: ci.Tenant{ID: "mine"}})
	b.do(&state.PutDataKeys{Keys: []ci.DataKey{{ID: key.Key, WrappedBy: "wk", Wrapped: []byte("w")}}})
	b.do(&state.PutForge{Forge: ci.Forge{Name: "forge", Kind: "gitea", URL: "https://forge.test", Credential: key, WebhookSecret: key}})
	b.do(&state.LinkRepo{Repo: ci.Repo{
		ID: "link", Tenant: "mine", Forge: "forge", ForgeID: 7, Name: "acme/api", URL: "https://forge.test/acme/api.git", DefaultBranch: "main",
	}})
	b.do(&state.PutPull{Link: "link", Pull: policy.Pull{Number: 1, Head: "h", Base: "main", State: policy.PullWaiting}})
	b.as("max", ci.RoleMember, "mine")
	b.as("vic", ci.RoleViewer, "mine")
	b.as("sam", ci.RoleAdmin, "shop")
	for _, step := range []struct {
		user, method, body string
		code               int
		has                string
	}{
		{"vic", "SetMergePriority", `,"number":1,"priority":"high"`, http.StatusForbidden, ""},
		{"sam", "SetMergePriority", `,"number":1,"priority":"high"`, http.StatusNotFound, ""},
		{"max", "SetMergePriority", `,"number":1,"priority":"first"`, http.StatusBadRequest, "normal, high or urgent"},
		{"max", "SetMergePriority", `,"number":2,"priority":"high"`, http.StatusNotFound, ""},
		{"max", "SetMergePriority", `,"number":1,"priority":"high"`, http.StatusOK, "high"},

		{"vic", "PauseMergeQueue", `,"reason":"freeze"`, http.StatusForbidden, ""},
		{"sam", "PauseMergeQueue", `,"reason":"freeze"`, http.StatusNotFound, ""},
		{"max", "PauseMergeQueue", `,"reason":" "`, http.StatusBadRequest, "needs a reason"},
		{"max", "PauseMergeQueue", `,"reason":"freeze","branch":"mian"`, http.StatusNotFound, "has no branch"},
		{"max", "PauseMergeQueue", `,"reason":"freeze"`, http.StatusOK, "max"},
		{"max", "PauseMergeQueue", `,"reason":"freeze"`, http.StatusOK, "max"},

		{"vic", "ResumeMergeQueue", "", http.StatusForbidden, ""},
		{"sam", "ResumeMergeQueue", "", http.StatusNotFound, ""},
		{"max", "ResumeMergeQueue", "", http.StatusOK, "freeze"},
		{"max", "ResumeMergeQueue", "", http.StatusNotFound, "is not paused"},
	} {
		code, got := b.post("/slipway.v1.MergeQueueService/"+step.method, "secret-"+step.user, `{"repo":"acme/api"`+step.body+"}")
		if code != step.code || !strings.Contains(got, step.has) {
			t.Errorf("%s by %s with %s: %d %s", step.method, step.user, step.body, code, got)
		}
	}
	var audited []string
	b.store.View().AuditAsc(func(_ state.AuditKey, e *ci.AuditEntry) bool {
		if strings.HasPrefix(e.Action, "merge.") {
			audited = append(audited, e.Action+" by "+e.Actor.Name)
		}
		return true
	})
	if want := []string{"merge.priority by max", "merge.pause by max", "merge.resume by max"}; !slices.Equal(audited, want) {
		t.Errorf("the audit log has %q, want %q", audited, want)
	}
}
