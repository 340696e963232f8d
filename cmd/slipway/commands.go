package main

import (
	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/internal/alias"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/actionsettings"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/agent"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/artifact"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/audit"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/badge"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/cache"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/certificate"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/cluster"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/contexts"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/deploy"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/environment"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/events"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/forge"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/image"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/invitation"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/login"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/logs"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/member"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/notification"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/open"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/ownership"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/policy"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/pool"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/pr"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/promotion"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/provider"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/queue"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/release"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/repo"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/resource"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/results"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/run"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/runs"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/sandbox"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/search"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/secret"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/service"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/status"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/step"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/tenant"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/token"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/trace"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/up"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/user"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/variable"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/version"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/volume"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/workflow"
)

// serverCommands are the commands that need Linux. On other systems they are placeholders,
// which keeps the server's dependencies out of those builds.
type serverCommands struct {
	dev, s3dev, demo, doctor    *cobra.Command
	coordinator, clusterRecover *cobra.Command
	agentJoin, agentRun, gate   *cobra.Command
	proxy                       *cobra.Command
}

// newRoot builds the command tree, in the groups that --help shows.
func newRoot(env *cli.Env) *cobra.Command {
	server := newServerCommands(env)
	agents, clusters := agent.Command(env), cluster.Command(env)
	agents.AddCommand(server.agentJoin, server.agentRun)
	clusters.AddCommand(server.clusterRecover)

	root := cli.Root(env)
	addGroup(root, "start", "Get started:",
		server.demo,
		server.dev,
		server.doctor,
		workflow.InitCommand(env),
		workflow.LintCommand(env),
		workflow.AffectedCommand(env),
		workflow.SchemaCommand(env),
		up.Command(env),
		status.Command(env),
		open.Command(env),
	)
	addGroup(root, "runs", "Run workflows:",
		results.AnnotationsCommand(env),
		artifact.Command(env),
		badge.Command(env),
		cache.Command(env),
		forge.Command(env),
		logs.Command(env),
		notification.Command(env),
		pr.Command(env),
		repo.Command(env),
		run.Command(env),
		runs.Command(env),
		search.Command(env),
		step.Command(env),
		results.TestsCommand(env),
		trace.Command(env),
	)
	addGroup(root, "hosting", "Host services:",
		certificate.Command(env),
		deploy.Command(env),
		environment.Command(env),
		image.Command(env),
		promotion.PipelineCommand(env),
		promotion.PromoteCommand(env),
		promotion.Command(env),
		release.Command(env),
		resource.Command(env),
		deploy.RollbackCommand(env),
		sandbox.Command(env),
		service.Command(env),
		service.JobCommand(env),
		volume.Command(env),
	)
	addGroup(root, "access", "Manage access:",
		audit.Command(env),
		contexts.Command(env),
		contexts.WhoamiCommand(env),
		invitation.Command(env),
		login.Command(env),
		login.LogoutCommand(env),
		member.Command(env),
		policy.Command(env),
		provider.Command(env),
		secret.Command(env),
		secret.CredentialCommand(env),
		tenant.Command(env),
		token.Command(env),
		user.Command(env),
		variable.Command(env),
		ownership.Command(env),
	)
	addGroup(root, "fleet", "Operate the fleet:",
		certificate.ACMECommand(env),
		actionsettings.Command(env),
		agents,
		clusters,
		events.Command(env),
		pool.Command(env),
		queue.Command(env),
		server.coordinator,
		server.s3dev,
	)
	root.AddCommand(version.Command(env), server.gate, server.proxy)
	return alias.Add(root)
}

func addGroup(root *cobra.Command, id, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: id, Title: title})
	for _, cmd := range commands {
		cmd.GroupID = id
		root.AddCommand(cmd)
	}
}
