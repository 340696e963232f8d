//go:build e2e

package e2e

// The member's moves of set-up: a new service from either repository, and invitations with a guessed code.
func init() {
	memberReads = append(memberReads, "SetupService/ListRepoProblems")
	for _, method := range []string{"InvitationService/GetInvitation", "InvitationService/AcceptInvitation", "InvitationService/JoinAsGuest"} {
		memberMoves[method] = func(m *model) { m.call(method, args{"code": "guess"}) }
	}
	memberMoves["NewServiceService/PlanNewService"] = func(m *model) { m.call("NewServiceService/PlanNewService", m.newService()) }
	memberMoves["NewServiceService/BuildNewService"] = func(m *model) { m.buildNewService() }
	memberMoves["NewServiceService/DeployNewService"] = func(m *model) {
		request, run := m.buildNewService()
		m.check()
		m.call("NewServiceService/DeployNewService", args{"choices": request["choices"], "run": run})
	}
}

func (m *model) newService() args {
	var list struct{ Repos []struct{ ID string } }
	m.admin("RepoService/ListRepos", nil, &list)
	return args{"choices": args{"repo": pick(m, list.Repos...).ID, "environment": pick(m, "", "prod")}}
}

func (m *model) buildNewService() (request args, run string) {
	request = m.newService()
	request["sha"] = field(m.call("NewServiceService/PlanNewService", request), "sha")
	return request, field(m.call("NewServiceService/BuildNewService", request), "id")
}
