package api

import (
	"fmt"
	"maps"
	"net/http"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestVariables(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	set := func(want int, token, tenant, name, value string) {
		t.Helper()
		b.call(want, token, "VariableService/SetVariable", fmt.Sprintf(`{"tenant":%q,"name":%q,"value":%q}`, tenant, name, value))
	}
	member := b.user("mia", roles{"default": ci.RoleMember})
	set(http.StatusOK, "secret-ada", "default", "region", "eu")
	set(http.StatusOK, "secret-ada", "default", "UNUSED", "")
	set(http.StatusOK, "secret-ada", "shop", "ZONE", "of another tenant")
	set(http.StatusForbidden, member, "default", "REGION", "us")
	b.call(http.StatusForbidden, member, "VariableService/RemoveVariable", `{"name":"REGION"}`)
	for _, name := range []string{"", "1A", "a-b", "ı", strings.Repeat("A", 129)} {
		set(http.StatusBadRequest, "secret-ada", "default", name, "x")
	}
	set(http.StatusBadRequest, "secret-ada", "default", "A", strings.Repeat("x", ci.MaxVariableSize+1))

	var list pb.ListVariablesResponse
	b.ask(member, "VariableService/ListVariables", &pb.ListVariablesRequest{}, &list)
	if got := list.GetVariables(); len(got) != 2 || got[0].GetName() != "REGION" || got[0].GetValue() != "eu" {
		t.Errorf("listed %v", got)
	}

	run := b.submit(func(r *pb.SubmitRunRequest) {
		r.WorkflowYaml += "concurrency: ${{ vars.Region }}\nenv: { A: \"${{ vars.ZONE ?? '' }}\" }\n"
	})
	set(http.StatusOK, "secret-ada", "default", "Region", "us")
	b.call(http.StatusOK, "secret-ada", "VariableService/RemoveVariable", `{"name":"region"}`)
	b.call(http.StatusNotFound, "secret-ada", "VariableService/RemoveVariable", `{"name":"region"}`)
	if run = b.get(run.GetId()); !maps.Equal(run.GetVars(), map[string]string{"REGION": "eu"}) || run.GetConcurrencyGroup() != "eu" {
		t.Errorf("the run has %v and the group %q", run.GetVars(), run.GetConcurrencyGroup())
	}
	var audit string
	b.store.View().AuditDesc(state.AuditKey{}, func(_ state.AuditKey, e *ci.AuditEntry) bool {
		audit += e.Action + " " + e.Before + " " + e.After + "\n"
		return true
	})
	if want := "variable.remove REGION=\"us\" \nvariable.set REGION=\"eu\" REGION=\"us\"\n"; !strings.Contains(audit, want) {
		t.Errorf("the audit log is:\n%s", audit)
	}
}

func TestVariableQuota(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	set := func(want int, tenant, name, value string) {
		t.Helper()
		b.call(want, "secret-ada", "VariableService/SetVariable", fmt.Sprintf(`{"tenant":%q,"name":%q,"value":%q}`, tenant, name, value))
	}
	for i := range ci.MaxVariables {
		b.do(&state.SetVariable{Tenant: "default", Key: fmt.Sprint("V", i)})
	}
	set(http.StatusTooManyRequests, "default", "ANOTHER", "")
	set(http.StatusOK, "default", "v0", "replaced")

	large := strings.Repeat("x", ci.MaxVariableSize)
	for i := range ci.MaxVariablesSize / ci.MaxVariableSize {
		b.do(&state.SetVariable{Tenant: "shop", Key: fmt.Sprint("V", i), Value: large})
	}
	set(http.StatusTooManyRequests, "shop", "ANOTHER", large)
	set(http.StatusOK, "shop", "V0", large)
}
