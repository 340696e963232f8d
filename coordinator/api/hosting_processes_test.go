package api

import (
	"context"
	"net/http"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func TestOneOffFollowsTheRulesOfExec(t *testing.T) {
	t.Parallel()
	b := consoleFixture(t, func(context.Context, ci.AgentID, *service.ConsoleRequest) (*service.ConsoleResponse, error) {
		t.Error("a command without a container was attached")
		return &service.ConsoleResponse{}, nil
	})
	b.as("viewer", ci.RoleViewer, "default")
	b.as("member", ci.RoleMember, "default")
	b.as("admin", ci.RoleAdmin, "default")
	const test, live = `{"environment":"test","service":"api",`, `{"environment":"live","service":"api",`
	const command, first = `"command":["psql"]}`, `"number":1}`
	b.expectCall("viewer", "ProcessService/StartOneOff", test+command, http.StatusForbidden, "member")
	b.expectCall("member", "ProcessService/StartOneOff", test+command, http.StatusOK, "pending")
	b.expectCall("member", "ProcessService/AttachOneOff", test+first, http.StatusOK, "pending")
	b.expectCall("admin", "ProcessService/AttachOneOff", test+first, http.StatusNotFound, "you have no one-off command")

	b.expectCall("member", "ProcessService/StartOneOff", live+command, http.StatusForbidden, "needs the role admin")
	b.expectCall("member", "ProcessService/StartJob", live+`"job":"run"}`, http.StatusBadRequest, "slipway service run")
	b.expectCall("admin", "ProcessService/StartOneOff", live+command, http.StatusOK, "pending")
	b.expectCall("member", "ProcessService/AttachOneOff", live+first, http.StatusForbidden, "needs the role admin")
	b.expectCall("member", "ProcessService/CancelJob", live+`"job":"run"}`, http.StatusForbidden, "needs the role admin")
	b.expectCall("admin", "ProcessService/CancelJob", live+`"job":"run"}`, http.StatusOK, "canceled_by")
	b.expectCall("admin", "AdminService/ListAudit", `{}`, http.StatusOK, `"psql"`)
}

func TestGatesCoverProcessesAndJobs(t *testing.T) {
	t.Parallel()
	b := hostingBed(t)
	b.rollOut("live", `}\njobs: {clean: x}\nprocesses: {worker: x`, 1) // the keys go between the braces of deploy
	b.as("member", ci.RoleMember, "default")
	calls := [][2]string{{"StartJob", `"job":"clean"}`}, {"CancelJob", `"job":"clean"}`}, {"ScaleProcess", `"process":"worker","replicas":1}`}}
	const live = `{"environment":"live","service":"api",`
	for _, c := range calls {
		b.expectCall("member", "ProcessService/"+c[0], live+c[1], http.StatusOK, "")
	}
	const policy = `policy: p\napplies: { tier: production }\npromote: { approvals: 1, covers: [scale, restart] }`
	b.expectCall("ada", "PolicyService/ApplyPolicy", `{"text":"`+policy+`"}`, http.StatusOK, "")
	for _, c := range calls {
		b.expectCall("member", "ProcessService/"+c[0], live+c[1], http.StatusBadRequest, "approvals")
	}
	b.expectCall("ada", "ProcessService/CancelJob", live+`"job":"clean"}`, http.StatusOK, "")
}
