package spec

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/shared/ci"
)

func parseCredentials(top, step string) (*ci.Workflow, Problems) {
	return Parse([]byte(top+"\nsteps:\n  - executor: process\n    run: x\n    "+step+"\n"), Options{})
}

func TestCredentialKeys(t *testing.T) {
	t.Parallel()
	type refs = []ci.SecretRef
	token := []ci.IDToken{{Env: "T", Audience: "aud", TTL: time.Hour, RepoSubject: true}}
	for _, c := range []struct {
		top, step string
		want      ci.Step
	}{
		{"", "secrets: TOKEN", ci.Step{Secrets: refs{{Name: "TOKEN", Env: "TOKEN"}}}},
		{"", "secrets: [db-url, {KEY: pay/stripe}]", ci.Step{Secrets: refs{{Name: "db-url", Env: "DB_URL"}, {Name: "pay/stripe", Env: "KEY"}}}},
		{"", "secrets: {A: , B: {name: b, file: true}}", ci.Step{Secrets: refs{{Name: "A", Env: "A"}, {Name: "b", Env: "B", File: true}}}},
		{"secrets: [A, B]", "secrets: {B: other}", ci.Step{Secrets: refs{{Name: "A", Env: "A"}, {Name: "other", Env: "B"}}}},
		{"secrets: [A]\ndefaults: {registry_auth: hub}", "registry_auth: [ghcr]", ci.Step{Secrets: refs{{Name: "A", Env: "A"}}, RegistryAuth: []string{"hub", "ghcr"}}},
		{"secrets: [A]", "secrets: []", ci.Step{}},
		{"", "id_tokens: {T: aud}", ci.Step{IDTokens: token}},
		{"", "id_tokens: {T: {audience: aud}}", ci.Step{IDTokens: token}},
		{"", "id_tokens: {env: T, audience: aud}", ci.Step{IDTokens: token}},
		{"", "id_tokens: {T: {audience: aud, subject: repository}}", ci.Step{IDTokens: token}},
		{
			"", "id_tokens: [{env: T, audience: aud, ttl: 15m, file: true, subject: workflow}]",
			ci.Step{IDTokens: []ci.IDToken{{Env: "T", Audience: "aud", TTL: 15 * time.Minute, File: true}}},
		},
	} {
		w, problems := parseCredentials(c.top, c.step)
		if w == nil {
			t.Errorf("%s: %v", c.step, problems)
			continue
		}
		s := w.Steps[0]
		if diff := cmp.Diff(c.want, ci.Step{Secrets: s.Secrets, IDTokens: s.IDTokens, RegistryAuth: s.RegistryAuth}); diff != "" {
			t.Errorf("%s: %s", c.step, diff)
		}
	}
}

func TestCredentialProblems(t *testing.T) {
	t.Parallel()
	for step, want := range map[string]string{
		"secrets: [A, A]":                         "has A twice",
		"secrets: {A: '${{ secrets.A }}'}":        "is not templated",
		"secrets: {A: 'p@ss word'}":               "not the value",
		"secrets: {1A: a}":                        "cannot be called",
		"secrets: [SLIPWAY_TOKEN]":                "reserved",
		"secrets: {A: {nmae: a}}":                 "name",
		"secrets: [SHARED]":                       "more than one of env",
		"id_tokens: [{env: T}]":                   "needs env and audience",
		"id_tokens: {T: {audience: a, ttl: 24h}}": "between 1m and 12h",
		"registry_auth: [{a: b}]":                 "registry_auth",
	} {
		w, problems := parseCredentials("env: {SHARED: x}", step)
		if w != nil || !strings.Contains(problems.Error(), want) || problems.Errors()[0].Line < 3 {
			t.Errorf("%s: got %v, want %q", step, problems, want)
		}
	}
}
