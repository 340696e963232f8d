package api

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestCreateOnlyReplacesNothing(t *testing.T) {
	t.Parallel()
	const policy = `"text":"policy: prod\napplies: {tier: production}\npromote: {approvals: {count: %d}}"`
	for method, c := range map[string]struct{ first, second string }{
		"VariableService/SetVariable":          {`"name":"a","value":"1"`, `"name":"A","value":"2"`},
		"MemberService/SetRoleBinding":         {`"user":"mia","role":"admin"`, `"user":"Mia","role":"viewer"`},
		"IdentityService/CreateTenant":         {`"id":"new"`, `"id":"new"`},
		"IdentityService/CreatePool":           {`"name":"gpu","shared":true`, `"name":"gpu","shared":true`},
		"EnvironmentService/CreateEnvironment": {`"name":"prod"`, `"name":"prod"`},
		"DomainService/ReserveDomain":          {`"domain":"shop.example.com"`, `"domain":"Shop.example.com"`},
		"PolicyService/ApplyPolicy":            {fmt.Sprintf(policy, 2), fmt.Sprintf(policy, 1)},
	} {
		t.Run(method, func(t *testing.T) {
			t.Parallel()
			b := newFixture(t)
			b.user("mia", roles{"shop": ci.RoleViewer})
			b.call(http.StatusOK, "secret-ada", method, `{"create_only":true,`+c.first+`}`)
			index := b.store.View().Index()
			b.answer("ada", method, `{"create_only":true,`+c.second+`}`, "already exists")
			if b.store.View().Index() != index {
				t.Error("the refused request has changed the state")
			}
			b.call(http.StatusOK, "secret-ada", method, `{`+c.second+`}`) // as in scripts
		})
	}
}

func TestOneOfConcurrentAddsWins(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	for round := range 20 {
		var added atomic.Int32
		var users sync.WaitGroup
		for user := range 8 {
			users.Go(func() {
				body := fmt.Sprintf(`{"create_only":true,"name":"V%d","value":"%d"}`, round, user)
				code, _ := b.post("/slipway.v1.VariableService/SetVariable", "secret-ada", body)
				if code == http.StatusOK {
					added.Add(1)
				}
			})
		}
		users.Wait()
		if added.Load() != 1 {
			t.Fatalf("%d users have added the same variable", added.Load())
		}
	}
}

func TestEditKeepsAnotherUsersChange(t *testing.T) {
	t.Parallel()
	const (
		variable    = "VariableService/SetVariable"
		quota       = "TenantService/SetQuota"
		environment = "EnvironmentService/UpdateEnvironment"
		actions     = "ActionsService/SetActionsSettings"
		prod        = `"base":{"tier":"production","pools":["default"],"domain":"prod.localhost"}`
		github      = `"base":{"host":"https://github.com"}`
		runner      = `{"labels":["gpu"],"image":"a"}`
	)
	for name, c := range map[string]struct {
		method, theirs, mine string
		want                 []string // in the response without its spaces
	}{
		"another limit": {
			quota, `"limit":{"running_steps":5}`, `"limit":{"cpu_millis":7},"base":{}`, []string{`Steps":5`, `Millis":"7"`},
		},
		"the same limit": {
			quota, `"limit":{"running_steps":5}`, `"limit":{"running_steps":7},"base":{}`, []string{"(runningsteps)haschanged"},
		},
		"a removed time limit": {
			quota, `"limit":{"queued_steps":5}`, `"limit":{"cpu_millis":1,"max_step_seconds":60},"base":{"max_step_seconds":60}`, []string{`Seconds":0`},
		},
		"the same value":     {variable, `"name":"A","value":"2"`, `"name":"A","value":"3","base":{"value":"1"}`, []string{"haschanged"}},
		"an unedited value":  {variable, `"name":"A","value":"2"`, `"name":"A","value":"1","base":{"value":"1"}`, []string{`"value":"2"`}},
		"a removed variable": {variable, `"name":"B"`, `"name":"A","value":"3","base":{"value":"1"}`, []string{"hasbeenremoved"}},
		"another setting of an environment": {
			environment, `"name":"prod","settings":{"tier":"staging"}`,
			`"name":"prod","settings":{"tier":"production","domain":"apps.example.com"},` + prod,
			[]string{`"staging"`, `"apps.example.com"`},
		},
		"the list of runners": {
			actions, `"runners":{"runners":[` + runner + `]}`, `"runners":{"runners":[{"labels":["arm"],"image":"a"}]},` + github,
			[]string{"(runners)haschanged"},
		},
		"a token for a replaced host": {
			actions, `"host":"https://git.example.com"`, `"host":"https://github.com","public_token":"t",` + github, []string{"(host)haschanged"},
		},
		"a second runner with the same labels": {
			actions, `"runners":{"runners":[` + runner + `]}`, `"runners":{"runners":[` + runner + `,` + runner + `]}`, []string{"alreadyexists"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newFixture(t)
			b.call(http.StatusOK, "secret-ada", "EnvironmentService/CreateEnvironment", `{"name":"prod"}`)
			b.call(http.StatusOK, "secret-ada", c.method, `{`+c.theirs+`}`)
			_, got := b.post("/slipway.v1."+c.method, "secret-ada", `{`+c.mine+`}`)
			for _, want := range c.want {
				if !strings.Contains(strings.ToLower(strings.ReplaceAll(got, " ", "")), strings.ToLower(want)) {
					t.Errorf("the response lacks %s: %s", want, got)
				}
			}
		})
	}
}
