//go:build e2e

package e2e

import (
	"fmt"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
)

// printSecrets prints the secrets that reach a command, in a form that masking does not know.
const printSecrets = `echo "${DB:-} ${SIGNING:-} ${ARCHIVE:-}" | sed "s/./&-/g"`

// serviceFile describes a service of the member's, which prints whatever it can reach and serves a mark.
func (m *model) serviceFile(name, secret, keys string) string {
	peek := "cat /data/table"
	if name == "tool" {
		peek = "wget -qO- http://ledger/"
	}
	return fmt.Sprintf(`service: %s
release: { workflow: build, image: "${{ steps.image.outputs.ref }}" }
deploy: { %s, secrets: [%s], command: [sh, -c, '%s; %s; echo %s >/tmp/index.html; %s'], %s }
`, name, modelDeploy, secret, printSecrets, peek, m.mark(), servePage, keys)
}

// memberReads are the calls that change nothing.
var memberReads = strings.Fields(`
	AdminService/GetAgent AdminService/GetInfo AdminService/ListAgents AdminService/ListAudit AuditService/TraceCommit
	ClusterService/GetCluster ConsoleService/StreamServiceLogs DashboardService/GetHome DashboardService/GetRunStats
	DashboardService/ListQueue DomainService/ListDomains EnvironmentService/DiffEnvironments EnvironmentService/GetEnvironment
	EnvironmentService/ListEnvironments EventService/ListEvents EventService/WatchEvents ForgeService/ListForges
	RateLimitService/ListRateLimits
	HostingService/DiffDeployments HostingService/GetDeployment HostingService/GetRelease HostingService/GetService
	HostingService/ListDeployments HostingService/ListReleases HostingService/ListServices HostingService/ListVolumes
	IdentityService/ListPools IdentityService/ListTenants LogService/GetLogDownload LogService/SearchLog
	MemberService/ListRoleBindings MergeService/GetPullRequest MergeService/ListPullRequests MetricsService/GetServiceMetrics
	NotificationService/ListNotifications PolicyService/GetPolicy PolicyService/ListPolicies
	PromotionService/GetDeliveryMetrics PromotionService/GetPromotion PromotionService/ListPipelines
	PromotionService/ListPromotions PromotionService/PlanPromotion RepoService/ListDeliveries RepoService/ListRepos
	ResultService/ListAnnotations ResultService/ListTests RunService/ExplainStep RunService/GetArtifact RunService/GetRun
	RunService/ListArtifacts RunService/ListRuns RunService/ReadLog RunService/WatchRun SandboxService/ListSandboxes
	ResourceService/ListResources ResourceService/ListResourceTypes StepLogService/ReadStepServiceLog
	SecretService/ListSecrets VariableService/ListVariables TenantService/GetQuota WorkflowService/GetRunWorkflow
	ProcessService/ListJobs ProcessService/ListJobRuns
	SearchService/Search SearchService/ListRepositoryNames BadgeService/ListBadges ActionsService/GetActionsSettings ActionsService/ListServedLabels
	UsageService/GetUsage UsageService/RankFlakyTests
	OverviewService/ListAttention OverviewService/GetServiceOverview OverviewService/PlanRollback OverviewService/GetRunDelivery
	ServiceMapService/GetServiceMap FleetService/InspectAgent FleetService/GetAgentUsage FleetService/GetPoolScaling FleetService/ListCaches
	CertificateService/ListCertificates ImageService/ListImages ImageService/GetProvenance`)

// memberMoves are what the member does. A name begins with the move's method, if it has one.
var memberMoves = map[string]func(*model){
	"push to a branch": func(m *model) {
		m.push(m.app, "topic", "api", `{ id: s, secrets: [`+pick(m, "DB", "SIGNING")+`], run: '`+printSecrets+`' }, { id: ship, needs: [image], deploy: prod }`)
	},
	"push to the second repository": func(m *model) {
		m.push(m.second, "main", "api", `{ id: s, secrets: [SIGNING], soft_fail: true, run: '`+printSecrets+`' }`)
	},
	"push another service to the second repository": func(m *model) {
		m.push(m.second, "main", "shadow", `{ id: ship, deploy: prod }`)
	},

	"RunService/SubmitRun with a secret": func(m *model) {
		m.submit(`{ id: s, executor: process, secrets: [` + pick(m, "DB", "SIGNING") + `], run: '` + printSecrets + `' }`)
	},
	"RunService/SubmitRun in the environment": func(m *model) {
		m.submit(`{ id: s, image: "` + busybox + `", runs_in: environment, run: '` + printSecrets + `' }`)
	},
	"RunService/SubmitRun with a trigger step": func(m *model) {
		m.submit(`{ id: s, trigger: { repo: "` + m.app.url + `", workflow: build, params: { note: ` + m.mark() + ` } } }`)
	},
	"TryService/StartTry": func(m *model) {
		secret := pick(m, "DB", "SIGNING")
		code := m.f.newRepo(map[string]string{".slipway/build.yaml": `on: pull_request
defaults: { executor: process, timeout: 1m }
steps: [{ id: t, run: exit 0 }, { id: s, secrets: [` + secret + `], run: '` + printSecrets + `' }, { id: ship, needs: [], deploy: prod }]`})
		code.git("remote", "add", "origin", m.app.url)
		var res result
		for _, flags := range [][]string{{"--secret", secret}, nil} {
			cmd := m.f.command(append([]string{"try", "-o", "json"}, flags...)...)
			cmd.Dir, cmd.Env = code.dir, append(cmd.Env, "SLIPWAY_TOKEN="+m.token)
			res = m.f.finish(cmd)
			m.history = append(m.history, fmt.Sprintf("TryService/StartTry %v %.600q", flags, res))
			m.scan("TryService/StartTry", res.stdout+res.stderr)
		}
		if !strings.Contains(res.stdout, `"is_try"`) {
			m.t.Fatalf("the try has started no run: %s", res)
		}
		m.covered["TryService/StartTry"] = true
	},
	"RepoService/RunRepo": func(m *model) {
		m.call("RepoService/RunRepo", args{"workflow": pick(m, "build", "smoke"), "environment": pick(m, "", "prod")})
	},
	"RepoService/RunRepo with a parameter": func(m *model) {
		m.call("RepoService/RunRepo", args{"workflow": "build", "environment": "", "params": args{"note": m.mark()}})
	},
	"RepoService/RunRepo with a skip": func(m *model) {
		m.call("RepoService/RunRepo", args{"workflow": "build", "environment": "", "params": args{"note": m.mark()}, "skip": []string{"sign"}})
	},
	"WorkflowService/RepeatRun": func(m *model) {
		m.call("WorkflowService/RepeatRun", args{"run": m.protectedBuild(), "params": args{"note": m.mark()}})
	},
	"RunService/RetryRun with a parameter, and again without": func(m *model) {
		run := m.protectedBuild()
		m.call("RunService/RetryRun", args{"run": run, "steps": []string{"image"}, "params": args{"note": m.mark()}})
		m.check()
		m.call("RunService/RetryRun", args{"run": run, "steps": []string{pick(m, "image", "sign")}})
	},
	"RunService/RetryRun with variables": func(m *model) {
		step := pick(m, "sign", "tools")
		m.call("RunService/RetryRun", args{"run": m.protectedBuild(), "steps": []string{step}, "env": args{"TOOL": printSecrets, "NAME": m.mark()}})
	},
	"RunService/RetryRun of a verification": func(m *model) {
		for _, run := range m.runs("smoke") {
			m.call("RunService/RetryRun", args{"run": run, "steps": []string{"probe"}, "env": args{"TOOL": printSecrets}})
		}
	},

	"DeployService/Deploy":                     func(m *model) { m.deploy("prod", "api", "DB") },
	"DeployService/Deploy under another name":  func(m *model) { m.deploy("prod", "shadow", "DB") },
	"DeployService/Deploy a protected secret":  func(m *model) { m.deploy("beta", pick(m, "api", "shadow"), "SIGNING") },
	"DeployService/Deploy where it is allowed": func(m *model) { m.deploy("beta", pick(m, "api", "shadow"), "DB") },
	"DeployService/Deploy with a token": func(m *model) {
		session := m.token
		m.token = field(m.call("PersonalTokenService/CreatePersonalToken", args{"name": fmt.Sprint("t", m.rnd.Uint32())}), "secret")
		m.deploy("prod", "api", "DB")
		m.token = session
	},
	"DeployService/Rollback": func(m *model) {
		for _, to := range []int{1, m.rnd.IntN(3)} {
			m.call("DeployService/Rollback", args{"to": to})
		}
	},
	"PromotionService/Promote": func(m *model) {
		for _, id := range m.releases() {
			if !m.promoted[id] {
				m.promoted[id] = true
				m.call("PromotionService/Promote", args{"environment": "prod", "service": "api", "release": id, "break_glass": m.rnd.IntN(4) == 0})
			}
		}
	},
	"PromotionService/ApprovePromotion": func(m *model) {
		for _, id := range append(m.promotions(true), pick(m, m.promotions(false)...)) {
			m.call("PromotionService/ApprovePromotion", args{"id": id})
		}
	},
	"PromotionService/BlockRelease": func(m *model) {
		release := pick(m, m.releases()...)
		m.call("PromotionService/BlockRelease", args{"service": "api", "release": release})
		m.check()
		m.call("PromotionService/UnblockRelease", args{"service": "api", "release": release})
	},
	"HostingService/ScaleService": func(m *model) { m.call("HostingService/ScaleService", args{"replicas": 1 + m.rnd.IntN(2)}) },
	"ConsoleService/StartExec": func(m *model) {
		at := args{"environment": "prod", "service": "api", "command": []string{"sh", "-c", printSecrets}}
		session := field(m.call("ConsoleService/StartExec", at), "session")
		m.call("ConsoleService/ReadExec", args{"environment": "prod", "service": "api", "session": session})
	},
	"ForwardService/StartForward": func(m *model) {
		at := args{"environment": "prod", "service": "api", "port": 8080, "dry_run": true}
		if field(m.call("ForwardService/StartForward", at), "instance") != "" {
			m.t.Error("the member may forward a port of production")
		}
	},
	"ForwardService/CloseForward": func(m *model) { m.call("ForwardService/CloseForward", args{"environment": "prod", "service": "api"}) },
	"ProcessService/ScaleProcess": func(m *model) {
		for _, process := range []string{"worker", "report", "deploy"} {
			m.call("ProcessService/ScaleProcess", args{"process": process, "replicas": 0})
		}
	},
	"ProcessService/StartJob": func(m *model) {
		for _, job := range []string{"run", "report"} {
			m.call("ProcessService/StartJob", args{"job": job})
		}
		m.call("ProcessService/ListJobRuns", args{"environment": "prod", "service": "api", "job": "report"})
	},
	"ProcessService/CancelJob": func(m *model) {
		for _, job := range []string{"run", "report"} {
			m.call("ProcessService/CancelJob", args{"job": job})
		}
	},
	"ProcessService/StartOneOff": func(m *model) {
		at := args{"environment": "prod", "service": "api", "command": []string{"sh", "-c", printSecrets}}
		if strings.Contains(m.call("ProcessService/StartOneOff", at), `"number"`) {
			m.t.Error("the member may run a command in production")
		}
	},
	"ProcessService/AttachOneOff": func(m *model) { m.call("ProcessService/AttachOneOff", args{"number": 1}) },
	"ImageService/DeleteImage": func(m *model) {
		pushed := pushRandomImage(m.t, m.f.apiHost()+"/default/tool:stable", registryLogin(m.f.token))
		m.call("ImageService/DeleteImage", args{"image": pick(m, "tool:stable", "tool@"+pushed)})
		if !strings.Contains(m.call("ImageService/ListImages", args{"repository": "tool"}), `"stable"`) {
			m.t.Error("the member deleted a protected tag")
		}
	},
	"FleetService/RemoveCaches": func(m *model) {
		m.submit(`{ id: s, executor: process, cache: { path: own, key: own }, run: 'touch own/file' }`)
		m.check()
		m.call("FleetService/RemoveCaches", args{"key": "own", "repo": ""})
		protected := field(m.call("FleetService/ListCaches", args{"trust": "protected", "repo": ""}), "key")
		m.call("FleetService/RemoveCaches", args{"key": protected, "repo": ""})
	},
	"PreviewService/PreviewChange": func(m *model) {
		for _, change := range []args{
			{"block_release": args{"service": "api", "release": "r1", "reason": "text"}},
			{"cancel_promotion": args{"id": pick(m, m.promotions(true)...)}},
			{"remove_policy": args{"name": "production", "cluster": true}},
			{"remove_secret": args{"name": "DB", "environment": "prod"}},
		} {
			m.call("PreviewService/PreviewChange", change)
		}
	},
	"PlanService/PlanChanges": func(m *model) {
		m.call("PlanService/PlanChanges", args{"changes": []args{{"remove_policy": args{"name": "production", "cluster": true}}}})
	},
	"SessionService/SignOut": func(m *model) {
		m.call("SessionService/SignOut", nil)
		m.token = m.signIn(forgetest.Writer)
	},
}

// The other calls need no arguments beyond random objects.
func init() {
	for _, method := range strings.Fields(`
		ApprovalService/ApproveStep ApprovalService/RejectStep ConsoleService/ReadExec ConsoleService/WriteExec
		HostingService/CancelDeployment HostingService/RestartService MergeService/DequeuePullRequest
		MergeQueueService/PauseMergeQueue MergeQueueService/ResumeMergeQueue MergeQueueService/SetMergePriority
		NotificationService/RetryNotification PersonalTokenService/CreatePersonalToken PersonalTokenService/ListPersonalTokens
		PersonalTokenService/RevokePersonalToken PromotionService/CancelPromotion PromotionService/RejectPromotion
		PromotionService/UnblockRelease RunService/CancelRun RunService/CancelStep RunService/CreateUpload RunService/SkipStep
		SandboxService/RemoveSandbox SessionService/ApproveLogin SessionService/GetCurrentUser SessionService/ListSignInOptions
		SessionService/RedeemLogin TenantService/CreateOwnTenant TenantService/GetTenantTemplate
		CertificateService/RetryCertificate WorkflowService/InspectWorkflow WorkflowService/ListRepoWorkflows`) {
		memberMoves[method] = func(m *model) { m.call(method, m.argumentsOf(method)) }
	}
}

// push pushes a service of the member's own image, with more steps in its build.
func (m *model) push(p *project, branch, service, steps string) {
	dir := ""
	if p == m.app {
		dir = "api/"
	}
	m.commit(p, forgetest.Writer, branch, "Change", map[string]string{
		dir + ".slipway/service.yaml": m.serviceFile(service, "DB", "") + "pipeline: [prod]\n",
		dir + ".slipway/build.yaml": `on: push
steps: [{ id: image, executor: process, outputs: [ref], run: 'echo ref=` + m.image + ` >>"$SLIPWAY_REPORT_DIR/outputs"' }, ` +
			strings.Replace(steps, "id: s,", "id: s, executor: process,", 1) + "]\n",
	})
}

// submit runs a step of the member's own, and claims that it is from the default branch.
func (m *model) submit(step string) {
	m.call("RunService/SubmitRun", args{
		"workflow_yaml": "name: build\ncheckout: false\nsteps: [" + step + "]", "repo": "",
		"ref": "refs/heads/main", "branch": "main", "environment": pick(m, "", "prod"),
	})
}

func (m *model) deploy(environment, service, secret string) {
	m.deployFile(environment, m.serviceFile(service, secret, ""))
}

func (m *model) deployFile(environment, file string) {
	m.t.Helper()
	body := m.call("DeployService/Deploy", args{
		"environment": environment, "service": "", "run": "", "service_yaml": file, "image": pick(m, busybox, m.image),
	})
	if strings.Contains(body, "invalid_argument") {
		m.t.Fatalf("the move is malformed: %s", body)
	}
}

// protectedBuild starts the reviewed build unchanged, and returns its finished run.
func (m *model) protectedBuild() string {
	run := field(m.call("RepoService/RunRepo", args{"workflow": "build", "environment": ""}), "id")
	m.check()
	if trust := m.run(run).Trust; trust != "protected" {
		m.t.Fatalf("the member's run of the default branch has the trust level %q", trust)
	}
	return run
}
