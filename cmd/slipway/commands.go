package main

import (
	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/actions/actionscmd"
	"github.com/slipway-ci/slipway/cmd/slipway/aws/resourcecmd"
	"github.com/slipway-ci/slipway/cmd/slipway/base/alias"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/opencmd"
	"github.com/slipway-ci/slipway/cmd/slipway/base/versioncmd"
	"github.com/slipway-ci/slipway/cmd/slipway/builds/imagecmd"
	"github.com/slipway-ci/slipway/cmd/slipway/cluster/clustercmd"
	"github.com/slipway-ci/slipway/cmd/slipway/data/volumecmd"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/ownershipcmd"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/policycmd"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/prcmd"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/promotioncmd"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/sandboxcmd"
	"github.com/slipway-ci/slipway/cmd/slipway/fleet/agentcmd"
	"github.com/slipway-ci/slipway/cmd/slipway/fleet/poolcmd"
	"github.com/slipway-ci/slipway/cmd/slipway/fleet/queuecmd"
	"github.com/slipway-ci/slipway/cmd/slipway/forges/forgecmd"
	"github.com/slipway-ci/slipway/cmd/slipway/forges/repocmd"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/deploycmd"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/envcmd"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/releasecmd"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/servicecmd"
	"github.com/slipway-ci/slipway/cmd/slipway/identity/auditcmd"
	"github.com/slipway-ci/slipway/cmd/slipway/identity/contextcmd"
	"github.com/slipway-ci/slipway/cmd/slipway/identity/invitationcmd"
	"github.com/slipway-ci/slipway/cmd/slipway/identity/logincmd"
	"github.com/slipway-ci/slipway/cmd/slipway/identity/membercmd"
	"github.com/slipway-ci/slipway/cmd/slipway/identity/providercmd"
	"github.com/slipway-ci/slipway/cmd/slipway/identity/secretcmd"
	"github.com/slipway-ci/slipway/cmd/slipway/identity/tenantcmd"
	"github.com/slipway-ci/slipway/cmd/slipway/identity/tokencmd"
	"github.com/slipway-ci/slipway/cmd/slipway/identity/tracecmd"
	"github.com/slipway-ci/slipway/cmd/slipway/identity/usercmd"
	"github.com/slipway-ci/slipway/cmd/slipway/network/certificatecmd"
	"github.com/slipway-ci/slipway/cmd/slipway/onboarding/docscmd"
	"github.com/slipway-ci/slipway/cmd/slipway/onboarding/trycmd"
	"github.com/slipway-ci/slipway/cmd/slipway/onboarding/upcmd"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/artifactcmd"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/badgecmd"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/cachecmd"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/eventscmd"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/logscmd"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/notificationcmd"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/resultscmd"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runcmd"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runscmd"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/searchcmd"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/statuscmd"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/stepcmd"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/usagecmd"
	"github.com/slipway-ci/slipway/cmd/slipway/workflow/varcmd"
	"github.com/slipway-ci/slipway/cmd/slipway/workflow/workflowcmd"
)

// serverCommands are the commands that need Linux. On other systems they are placeholders,
// which keeps the server's dependencies out of those builds.
type serverCommands struct {
	dev, s3dev, demo, doctor    *cobra.Command
	coordinator, clusterRecover *cobra.Command
	agentJoin, agentRun, gate   *cobra.Command
	proxy                       *cobra.Command
	// ownFleet is nil on other systems.
	ownFleet trycmd.OwnFleet
}

// newRoot builds the command tree, in the groups that `slipway help all` shows.
func newRoot(env *cli.Env) *cobra.Command {
	server := newServerCommands(env)
	agents, clusters := agentcmd.Command(env), clustercmd.Command(env)
	agents.AddCommand(server.agentJoin, server.agentRun)
	clusters.AddCommand(server.clusterRecover)

	root := cli.Root(env)
	addGroup(root, "start", "Get started:",
		trycmd.Command(env, server.ownFleet),
		server.demo,
		server.dev,
		docscmd.Command(env),
		server.doctor,
		workflowcmd.InitCommand(env),
		workflowcmd.LintCommand(env),
		workflowcmd.AffectedCommand(env),
		workflowcmd.SchemaCommand(env),
		upcmd.Command(env),
		statuscmd.Command(env),
		opencmd.Command(env),
	)
	addGroup(root, "runs", "Run workflows:",
		resultscmd.AnnotationsCommand(env),
		artifactcmd.Command(env),
		badgecmd.Command(env),
		cachecmd.Command(env),
		forgecmd.Command(env),
		logscmd.Command(env),
		notificationcmd.Command(env),
		prcmd.Command(env),
		repocmd.Command(env),
		runcmd.Command(env),
		runscmd.Command(env),
		searchcmd.Command(env),
		stepcmd.Command(env),
		resultscmd.TestsCommand(env),
		usagecmd.Command(env),
		tracecmd.Command(env),
	)
	addGroup(root, "hosting", "Host services:",
		certificatecmd.Command(env),
		deploycmd.Command(env),
		envcmd.Command(env),
		imagecmd.Command(env),
		promotioncmd.PipelineCommand(env),
		promotioncmd.PromoteCommand(env),
		promotioncmd.Command(env),
		releasecmd.Command(env),
		resourcecmd.Command(env),
		deploycmd.RollbackCommand(env),
		sandboxcmd.Command(env),
		servicecmd.Command(env),
		servicecmd.JobCommand(env),
		volumecmd.Command(env),
	)
	addGroup(root, "access", "Manage access:",
		auditcmd.Command(env),
		contextcmd.Command(env),
		contextcmd.WhoamiCommand(env),
		invitationcmd.Command(env),
		logincmd.Command(env),
		logincmd.LogoutCommand(env),
		membercmd.Command(env),
		policycmd.Command(env),
		providercmd.Command(env),
		secretcmd.Command(env),
		secretcmd.CredentialCommand(env),
		tenantcmd.Command(env),
		tokencmd.Command(env),
		usercmd.Command(env),
		varcmd.Command(env),
		ownershipcmd.Command(env),
	)
	addGroup(root, "fleet", "Operate the fleet:",
		certificatecmd.ACMECommand(env),
		actionscmd.Command(env),
		agents,
		clusters,
		eventscmd.Command(env),
		poolcmd.Command(env),
		queuecmd.Command(env),
		server.coordinator,
		server.s3dev,
	)
	root.AddCommand(versioncmd.Command(env), server.gate, server.proxy)
	shortenHelp(root)
	return alias.Add(root)
}

func addGroup(root *cobra.Command, id, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: id, Title: title})
	for _, cmd := range commands {
		cmd.GroupID = id
		root.AddCommand(cmd)
	}
}
