package notify

import (
	"fmt"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/spec"
)

func TestMergeNotifications(t *testing.T) {
	b, key := newBed(t), ci.Sealed{Key: "key", Data: []byte("d")}
	b.cfg.PullURL = func(link ci.RepoID, number int) string { return fmt.Sprintf("https://ci.test/%s/%d", link, number) }
	text := "policy: review\nreview: {notify: [{ webhook: '" + b.url + "', events: [merge.completed, merge.mismatch, merge.paused] }," +
		" { slack: '#ci', events: merge.failed }]}"
	rules, problems := spec.ParsePolicy([]byte(text), "review.yaml", nil)
	if rules == nil {
		t.Fatal(problems)
	}
	b.must(&state.RaiseLevel{Level: state.Level})
	b.must(&state.PutDataKeys{Keys: []ci.DataKey{{ID: key.Key, WrappedBy: "wk", Wrapped: []byte("w")}}})
	b.must(&state.PutForge{Forge: ci.Forge{Name: "forge", Kind: "gitea", URL: "https://forge.test", Credential: key, WebhookSecret: key}})
	b.must(&state.LinkRepo{Repo: ci.Repo{ID: "link", Tenant: "shop", Forge: "forge", ForgeID: 7, Name: "acme/api", URL: "https://forge.test/acme/api.git"}})
	b.must(&state.ApplyPolicy{Policy: *rules, Text: text})
	verdict := policy.Verdict{Policies: []string{b.store.View().Policies("shop")[0].String()}}

	wantSent := func(op state.Op, want string) {
		t.Helper()
		before := len(b.requests())
		b.must(op)
		b.pass(0)
		got := b.requests()[before:]
		if want == "" && len(got) > 0 || want != "" && (len(got) != 1 || !strings.Contains(got[0].body, want)) {
			t.Errorf("%+v sent %v, want %q", op, got, want)
		}
	}
	for i, c := range []struct {
		state         policy.PullState
		mismatch      bool
		message, want string // want is empty if nothing is sent
	}{
		{policy.PullMerged, false, "", `"repo":"acme/api","branch":"main","url":"https://ci.test/link/1","pull_request":{"number":1,`},
		{policy.PullMerged, true, "another tree", `"type":"merge.mismatch"`},
		{policy.PullRemoved, false, "failed", `acme/api#3 (\u003c!channel\u003e) was removed from the merge queue of main`},
		{policy.PullRemoved, false, policy.WithdrawnPrefix + "ann", ""},
	} {
		p := policy.Pull{Number: i + 1, Title: "<!channel>", Head: "h", Base: "main", State: policy.PullQueued, Verdict: verdict}
		wantSent(&state.PutPull{Link: "link", Pull: p}, "")
		p = *b.store.View().Pull(b.store.View().Repo("link"), p.Number)
		p.State, p.Mismatch, p.Message = c.state, c.mismatch, c.message
		wantSent(&state.PutPull{Link: "link", Pull: p}, c.want)
	}
	wantSent(&state.PauseMerges{Link: "link", Base: "main", Reason: "freeze"}, `"type":"merge.paused"`)
	wantSent(&state.PauseMerges{Link: "link", Base: "main", Resume: true}, "")
	for _, event := range ci.MergeEvents() {
		if mergeHeadlines[event] == "" {
			t.Errorf("%s has no headline", event)
		}
	}
}
