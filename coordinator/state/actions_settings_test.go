package state

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func actionSourceOps(t *testing.T, w *ci.Workflow) []Op {
	hash, parts, err := PackWorkflow(w)
	if err != nil {
		t.Fatal(err)
	}
	return []Op{
		&SetLimits{Tenant: "shop"},
		&parts[0],
		&CreateRun{Run: ci.Run{
			ID: "01pins", Tenant: "shop", WorkflowHash: hash, Params: map[string]string{"p": "1"}, Source: ci.Source{SHA: "c"},
			Trigger: &ci.Trigger{Repo: "source", Event: ci.OnPush, Login: "ann"}, Actions: &ci.ActionsRun{Event: "push"},
		}},
		&SetActionsSettings{Settings: ActionsSettings{
			Host: "https://git.example", CACert: "pem", Username: "u", Token: &ci.Sealed{Key: "k", Data: []byte("d")},
			Shared: []string{"acme/*"}, Allow: []string{"*"},
			Runners: []ci.ActionsRunner{{
				Labels: []string{"gpu"}, Image: "i", Queue: "q", Tags: map[string]string{"a": "b"}, Resources: ci.Resources{Pids: 1},
			}},
		}},
		&PinAction{Run: "01pins", Pin: ci.ActionPin{Repo: "actions/checkout", Ref: "v4", Commit: "c"}},
		&RecordJobPush{Run: "01pins", Step: "a", Ref: "refs/heads/docs", Object: "c"},
	}
}

func TestWhichActionsAreAllowed(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		patterns, uses string
		want           bool
	}{
		{"", "any/thing@v1", true},
		{"!*", "actions/checkout@v4", false},
		{"actions/*", "Actions/Checkout@v4", true},
		{"actions/*", "actions-rs/cargo@v1", false},
		{"acme/deploy", "acme/deploy-evil@v1", false},
		{"acme/deploy@v2*", "acme/deploy@v2.1", true},
		{"acme/deploy@v2", "acme/deploy@V2", false},
		{"*@release/*", "acme/deploy@release/v1", true},
		{"a*a/x", "a/x@v1", false},
		{"!acme/old", "acme/new@v1", true},
		{"!acme/old acme/*", "ACME/old@v1", false},
		{"acme/* !acme/old", "other/new@v1", false},
	} {
		s := ActionsSettings{Host: DefaultActionsHost, Allow: strings.Fields(c.patterns)}
		repo, ref, _ := strings.Cut(c.uses, "@")
		if err := s.Check(); err != nil || s.Allows(repo, ref) != c.want || s.Shares(repo, ref) {
			t.Errorf("%q for %s: want allowed=%t and not shared; %v", c.patterns, c.uses, c.want, err)
		}
	}
}

func TestBadActionsSettings(t *testing.T) {
	t.Parallel()
	for want, edit := range map[string]func(*ActionsSettings){
		"without a login":    func(s *ActionsSettings) { s.Host = "https://ann:secret@git.example" },
		"such as https":      func(s *ActionsSettings) { s.Host = "file:///srv/git" },
		"name them":          func(s *ActionsSettings) { s.Token = &ci.Sealed{} },
		"need a token":       func(s *ActionsSettings) { s.Shared = []string{"*"} },
		"cannot be enforced": func(s *ActionsSettings) { s.Allow = []string{"docker://alpine"} },
		"a whole repository": func(s *ActionsSettings) { s.Allow = []string{"github/codeql-action/init@v3"} },
		"runner 1 needs 1":   func(s *ActionsSettings) { s.Runners = []ci.ActionsRunner{{Image: "i"}} },
		"is one word":        func(s *ActionsSettings) { s.Runners = []ci.ActionsRunner{{Labels: []string{"a b"}, Image: "i"}} },
	} {
		s := ActionsSettings{Host: DefaultActionsHost}
		edit(&s)
		if err := s.Check(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
