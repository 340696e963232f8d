package awscheck

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/aws/stacks"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const pollInterval = 3 * time.Second

// probeStack is a probe in one account.
type probeStack struct {
	backend *stacks.CloudFormation
	name    string
	key     service.StackKey
}

func reportUntriedType(t *task, kind *service.ResourceType) {
	const reason = "only the shipped types sqs and dynamodb are created for a check"
	const remedy = "deploy a service with this type to a development environment"
	t.add("*", Untried, "creating its resources: "+reason, remedy)
	for _, grant := range kind.Policy {
		t.add(strings.Join(grant.Actions, ", "), Untried, "using its resources: "+reason, remedy)
	}
}

// tryStack takes a stack through its life. CloudFormation's own calls fail the stack with the missing action.
func (c *Checker) tryStack(ctx context.Context, t *task, s site, probe stacks.Probe) {
	p := probeStack{
		name: s.prefix + probe.Kind,
		key:  service.StackKey{Tenant: probeName, Environment: s.environment, Service: probeName, Resource: probe.Kind},
	}
	var err error
	p.backend, err = c.cfg.CloudFormation(ctx, s.environment, s.account)
	if err != nil {
		t.identity = coordinators
		t.require(assumeRole, s.account.Role, func() error { return err })
		t.identity = s.manager
	}
	t.try("cloudformation:ValidateTemplate", "*", func() error { return p.backend.Validate(ctx, probe.Initial.Template) })
	t.require("cloudformation:DescribeStacks", p.name, func() error {
		_, err := p.backend.Describe(ctx, p.name)
		return err
	})
	// Deleting first proves that the probe can be deleted, and removes that of an interrupted check.
	t.require("cloudformation:DeleteStack", p.name, func() error { return p.remove(ctx) })
	var remote stacks.Remote
	sent := false
	t.require("cloudformation:CreateStack", p.name, func() error {
		err := p.backend.Create(ctx, p.with(probe.Initial))
		sent = ci.KindOf(err) != ci.Forbidden // any other error may have lost the answer
		if err == nil {
			remote, err = p.awaitSuccess(ctx)
		}
		return err
	})
	if probe.Kind == "dynamodb" {
		t.add("dynamodb:UpdateContinuousBackups", Untried, "point-in-time recovery would leave a backup of the probe's table",
			"allow it for the role that CloudFormation uses, as the Terraform modules do")
	}
	p.tryEvents(ctx, t, remote)
	t.try("cloudformation:UpdateStack", p.name, func() error {
		changed, err := p.backend.Update(ctx, p.with(probe.Updated))
		if err == nil && changed {
			_, err = p.awaitSuccess(ctx)
		}
		return err
	})
	c.tryUsing(ctx, t, s, probe, remote.Outputs)
	if !sent {
		return
	}
	t.identity = s.manager
	err = leftBehind("stack "+p.name, p.remove(ctx))
	if err != nil {
		t.fail("cloudformation:DeleteStack", p.name, err)
	}
}

// tryEvents also runs after a failed creation, whose cause is known only from the events.
func (p probeStack) tryEvents(ctx context.Context, t *task, remote stacks.Remote) {
	blocker := t.blocker
	if remote.Status != "" {
		t.blocker = ""
	}
	t.try("cloudformation:DescribeStackEvents", p.name, func() error { return p.backend.ReadEvents(ctx, p.name) })
	t.blocker = blocker
}

func (p probeStack) with(kind service.ResourceType) *service.Stack {
	return &service.Stack{Name: p.name, Key: p.key, Change: &service.StackChange{Type: kind}}
}

// await returns the stack once no operation is in progress.
func (p probeStack) await(ctx context.Context) (stacks.Remote, error) {
	for {
		remote, err := p.backend.Describe(ctx, p.name)
		settled, _ := remote.Settled()
		switch {
		case err == nil && settled:
			return remote, nil
		case err != nil && ci.KindOf(err) != ci.Unavailable:
			return remote, err
		case !retry.Pause(ctx, pollInterval):
			return remote, cmp.Or(err, ci.Errorf(ci.Unavailable, "stack %s is still in the state %s", p.name, remote.Status))
		}
	}
}

func (p probeStack) awaitSuccess(ctx context.Context) (stacks.Remote, error) {
	remote, err := p.await(ctx)
	_, succeeded := remote.Settled()
	if err != nil || succeeded {
		return remote, err
	}
	return remote, stackError(remote)
}

func stackError(remote stacks.Remote) error {
	return ci.Errorf(ci.Invalid, "CloudFormation reports %s: %s", cmp.Or(remote.Status, "no such stack"), cmp.Or(remote.Reason, "it gives no reason"))
}

// remove starts the deletion even if ctx has ended, and waits for it otherwise.
func (p probeStack) remove(ctx context.Context) error {
	detached, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	err := p.backend.Delete(detached, p.name)
	if err != nil {
		return err
	}
	remote, err := p.await(ctx)
	if err != nil || remote.Status == "" {
		return err
	}
	return stackError(remote)
}
