package stacks

import (
	"context"
	"strings"

	cfn "github.com/aws/aws-sdk-go-v2/service/cloudformation"

	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/service"
)

// emptyTemplate has the one resource that needs no permission and costs nothing.
const emptyTemplate = "Resources: { Nothing: { Type: AWS::CloudFormation::WaitConditionHandle } }\n"

// Probe is a stack that a check of permissions creates, updates and deletes. It retains nothing.
type Probe struct {
	// Kind is sqs, dynamodb or empty.
	Kind             string
	Initial, Updated service.ResourceType
}

var (
	// disposable also turns point-in-time recovery off, with which DynamoDB would keep a backup of the deleted table.
	disposable = strings.NewReplacer("Policy: Retain", "Policy: Delete", "PointInTimeRecoveryEnabled: true", "PointInTimeRecoveryEnabled: false")
	// probeUpdate changes a queue. A service file cannot change a table.
	probeUpdate = strings.NewReplacer("VisibilityTimeout: !Ref VisibilityTimeout", "VisibilityTimeout: 31")
)

// EmptyProbe needs only the permissions for stacks themselves.
func EmptyProbe() Probe {
	t := service.ResourceType{Template: emptyTemplate}
	return Probe{Kind: "empty", Initial: t, Updated: t}
}

// ProbeOf returns the probe of a type. There is none for a database, which takes
// long and costs money, or for an administrator's template, whose effects are unknown.
func ProbeOf(t *service.ResourceType) (Probe, bool) {
	for _, kind := range []string{"sqs", "dynamodb"} {
		template, err := shipped(kind)
		if err != nil || template != t.Template {
			continue
		}
		template = disposable.Replace(template)
		return Probe{
			Kind:    kind,
			Initial: service.ResourceType{Template: template, Policy: t.Policy},
			Updated: service.ResourceType{Template: probeUpdate.Replace(template)},
		}, true
	}
	return Probe{}, false
}

// Grants returns what a service may do with the probe's resources.
func (p *Probe) Grants(outputs map[string]string) ([]service.Grant, error) {
	return resolvePolicy(p.Initial.Policy, outputs)
}

// Settled reports whether no operation is in progress, and whether the last one succeeded.
func (r *Remote) Settled() (settled, succeeded bool) { return !r.busy(), r.succeeded() }

// Validate asks CloudFormation to validate a template.
func (c *CloudFormation) Validate(ctx context.Context, template string) error {
	_, err := c.client.ValidateTemplate(ctx, &cfn.ValidateTemplateInput{TemplateBody: &template})
	return objectstore.ServiceError("CloudFormation ValidateTemplate", err)
}

// ReadEvents returns why the events of a stack cannot be read, or nil.
func (c *CloudFormation) ReadEvents(ctx context.Context, name string) error {
	_, err := c.client.DescribeStackEvents(ctx, &cfn.DescribeStackEventsInput{StackName: &name})
	return objectstore.ServiceError("CloudFormation DescribeStackEvents", err)
}
