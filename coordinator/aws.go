package coordinator

import (
	"github.com/slipway-ci/slipway/coordinator/aws/awscheck"
)

func (c *coordinator) newAWSChecker() *awscheck.Checker {
	cfg := awscheck.Config{
		View: c.store.View, Store: c.bucket, Root: c.root, AWS: c.aws,
		BucketRole: c.cfg.BucketRole, AgentRole: c.cfg.AgentRole,
		IssueToService: c.cloudIssuer().Issue, CloudFormation: c.cloudFormationIn,
	}
	if c.agentSTS != nil {
		cfg.IssueToAgents = c.agentSTS.Issue
	}
	return awscheck.New(cfg)
}
