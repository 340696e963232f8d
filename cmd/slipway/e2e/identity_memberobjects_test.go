//go:build e2e

package e2e

import (
	"fmt"
	"strings"
)

// notCovered lists the methods that the model calls without an object to find, and why.
var notCovered = map[string]string{
	"InvitationService/GetInvitation":     "a member has no invitation, and can only guess a code",
	"InvitationService/AcceptInvitation":  "a member has no invitation, and can only guess a code",
	"InvitationService/JoinAsGuest":       "a member has no invitation, and can only guess a code",
	"SessionService/ApproveLogin":         "it signs a CLI in as the member",
	"SessionService/RedeemLogin":          "it signs a CLI in as the member",
	"CertificateService/RetryCertificate": "the fleet has no ACME server",
	"PlanService/PlanChanges":             "it needs a role in all tenants",
}

// The member's own run has the objects that the reviewed workflows lack.
func init() {
	memberMoves["RunService/SubmitRun with a block, a service, an artifact and a notification"] = func(m *model) {
		body := m.call("RunService/SubmitRun", args{"repo": "", "environment": "", "workflow_yaml": `name: own
checkout: false
notify: [{ slack: SIGNING, if: "true" }]
steps:
  - id: keep
    image: "` + busybox + `"
    run: '` + printSecrets + ` >kept'
    artifacts: [kept]
    services: { db: { image: "` + busybox + `", command: [sleep, "60"] } }
  - { id: first, block: Continue }
  - { id: second, block: Continue }
`})
		run := field(body, "id")
		if run == "" {
			m.t.Fatal(body)
		}
		m.check()
		m.call("RunService/GetArtifact", args{"run": run, "step": "keep", "path": "kept"})
		m.call("StepLogService/ReadStepServiceLog", args{"run": run, "step": "keep", "service": "db"})
		m.call("LogService/GetLogDownload", args{"run": run, "step": "keep"})
		m.call("LogService/SearchLog", args{"run": run, "step": "keep"})
		m.call("ApprovalService/ApproveStep", args{"run": run, "step": "first"})
		m.check()
		m.call("ApprovalService/RejectStep", args{"run": run, "step": "second"})
		var id string
		m.f.eventually("the run has a notification", func() bool {
			id = field(m.call("NotificationService/ListNotifications", args{"run": run, "service": "", "environment": ""}), "id")
			return id != ""
		})
		m.call("NotificationService/RetryNotification", args{"id": id})
		m.call("RunService/SkipStep", args{"run": run, "step": "keep"})
	}
}

// argumentsOf names the objects of a call that choose does not know.
func (m *model) argumentsOf(method string) args {
	_, name, _ := strings.Cut(method, "/")
	switch name {
	case "GetAgent", "InspectAgent", "GetAgentUsage":
		return args{"agent": field(m.call("AdminService/ListAgents", nil), "id")}
	case "TraceCommit":
		return args{"sha": m.app.work.Git("rev-parse", "HEAD")}
	case "DiffEnvironments":
		return args{"from": "beta", "to": "prod"}
	case "DiffDeployments":
		return args{"from": 1, "to": 2}
	case "GetEnvironment":
		return args{"name": "prod"}
	case "GetRelease", "GetProvenance", "UnblockRelease":
		return args{"release": "r1"}
	case "ListNotifications": // those of the service; a move lists those of a run
		return args{"run": ""}
	case "GetPolicy":
		return args{"name": "production", "cluster": true}
	case "GetBackup":
		_, body := m.post(m.f.token, "BackupService/StartBackup", args{"volume": "prod/ledger/data"})
		return args{"id": field(body, "id")}
	case "RevokePersonalToken":
		return args{"id": field(m.call("PersonalTokenService/CreatePersonalToken", args{"name": m.mark()}), "id")}
	case "CreateUpload":
		return args{"sha256": fmt.Sprintf("%064x", m.rnd.Uint64()), "size": 1}
	case "CreateOwnTenant":
		return args{"name": "own"}
	case "InspectWorkflow":
		return args{"workflow_yaml": appFiles["api/.slipway/build.yaml"]}
	}
	return nil
}
