package stacks

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	cfn "github.com/aws/aws-sdk-go-v2/service/cloudformation"
	"github.com/aws/aws-sdk-go-v2/service/cloudformation/types"
	"github.com/aws/smithy-go"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/service"
)

// keepData is a stack policy under which an update fails instead of replacing or deleting a resource.
const keepData = `{"Statement":[{"Effect":"Allow","Action":"Update:Modify","Principal":"*","Resource":"*"}]}`

var capabilities = []types.Capability{types.CapabilityCapabilityIam, types.CapabilityCapabilityNamedIam}

// CloudFormation is the Backend in one account and region.
type CloudFormation struct {
	client *cfn.Client
	role   *string
	onAWS  bool
}

// NewCloudFormation returns a backend that acts as role, or with the store's credentials if role is empty.
func NewCloudFormation(store *objectstore.S3, role string) *CloudFormation {
	c := &CloudFormation{client: cfn.NewFromConfig(store.ServiceConfig()), onAWS: store.Location().OnAWS()}
	if role != "" {
		c.role = &role
	}
	return c
}

// InAccount returns the backend of an environment's own account. CloudFormation acts there with the
// permissions of the account role.
func InAccount(cfg aws.Config) *CloudFormation {
	return &CloudFormation{client: cfn.NewFromConfig(cfg), onAWS: cfg.BaseEndpoint == nil}
}

// Read returns the type that a template describes, once CloudFormation has validated it. An empty
// template is the one that is shipped under the name.
func (c *CloudFormation) Read(ctx context.Context, name, template string, fixed map[string]string) (t *service.ResourceType, err error) {
	if template == "" {
		if template, err = shipped(name); err != nil {
			return nil, err
		}
	}
	if t, err = Parse(template, fixed); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	_, err = c.client.ValidateTemplate(ctx, &cfn.ValidateTemplateInput{TemplateBody: &template})
	switch err = objectstore.ServiceError("CloudFormation ValidateTemplate", err); {
	case err == nil:
		return t, nil
	case !c.onAWS && !strings.Contains(err.Error(), "ValidationError"):
		return nil, ci.Errorf(ci.Invalid, "resource types need a cluster whose store is Amazon S3, or an emulator that serves CloudFormation too: %v", err)
	}
	// The caller's own credentials are not at fault, whatever AWS says about the coordinator's.
	return nil, ci.Errorf(ci.Invalid, "%v", err)
}

// says reports whether CloudFormation answered with a text. It has one error code for all such cases.
func says(err error, text string) bool {
	api, isAPI := errors.AsType[smithy.APIError](err)
	return isAPI && strings.Contains(api.ErrorMessage(), text)
}

// Describe implements Backend.
func (c *CloudFormation) Describe(ctx context.Context, name string) (Remote, error) {
	out, err := c.client.DescribeStacks(ctx, &cfn.DescribeStacksInput{StackName: &name})
	if says(err, "does not exist") || err == nil && (len(out.Stacks) == 0 || out.Stacks[0].StackStatus == types.StackStatusDeleteComplete) {
		return Remote{}, nil
	} else if err != nil {
		return Remote{}, objectstore.ServiceError("CloudFormation DescribeStacks", err)
	}
	stack := out.Stacks[0]
	r := Remote{Status: string(stack.StackStatus), Reason: aws.ToString(stack.StackStatusReason), Outputs: map[string]string{}}
	for _, o := range stack.Outputs {
		r.Outputs[aws.ToString(o.OutputKey)] = aws.ToString(o.OutputValue)
	}
	if !r.busy() && !r.succeeded() {
		if cause := c.cause(ctx, name); cause != "" {
			r.Reason = cause
		}
	}
	return r, nil
}

// cause returns the first failure of a stack's last operation. The later ones only follow from it.
func (c *CloudFormation) cause(ctx context.Context, name string) (cause string) {
	out, err := c.client.DescribeStackEvents(ctx, &cfn.DescribeStackEventsInput{StackName: &name})
	if err != nil {
		return "" // the stack's own reason remains
	}
	for _, e := range out.StackEvents { // newest first
		status, reason, id := string(e.ResourceStatus), aws.ToString(e.ResourceStatusReason), aws.ToString(e.LogicalResourceId)
		if id == name && reason == "User Initiated" {
			break
		}
		if strings.HasSuffix(status, "_FAILED") && reason != "" && !strings.HasSuffix(reason, " cancelled") { //nolint:misspell // AWS's text
			cause = id + ": " + reason
		}
	}
	return cause
}

// parameters passes the values as data. Omitted ones get the template's default.
func parameters(c *service.StackChange) (list []types.Parameter) {
	for _, values := range []map[string]string{c.Type.Fixed, c.Params} {
		for _, name := range slices.Sorted(maps.Keys(values)) {
			list = append(list, types.Parameter{ParameterKey: &name, ParameterValue: new(values[name])})
		}
	}
	return list
}

// Create implements Backend.
func (c *CloudFormation) Create(ctx context.Context, s *service.Stack) error {
	tag := func(key, value string) types.Tag { return types.Tag{Key: &key, Value: &value} }
	_, err := c.client.CreateStack(ctx, &cfn.CreateStackInput{
		StackName: &s.Name, TemplateBody: &s.Change.Type.Template, Parameters: parameters(s.Change), RoleARN: c.role,
		Capabilities: capabilities, StackPolicyBody: new(keepData), RetainExceptOnCreate: new(true),
		Tags: []types.Tag{
			tag("slipway:tenant", string(s.Key.Tenant)), tag("slipway:environment", s.Key.Environment), tag("slipway:service", s.Key.Service),
		},
	})
	_, exists := errors.AsType[*types.AlreadyExistsException](err)
	if exists {
		return nil // the answer to an earlier call was lost
	}
	return objectstore.ServiceError("CloudFormation CreateStack", err)
}

// Update implements Backend.
func (c *CloudFormation) Update(ctx context.Context, s *service.Stack) (changed bool, err error) {
	_, err = c.client.UpdateStack(ctx, &cfn.UpdateStackInput{
		StackName: &s.Name, TemplateBody: &s.Change.Type.Template, Parameters: parameters(s.Change), RoleARN: c.role,
		Capabilities: capabilities, RetainExceptOnCreate: new(true),
	})
	switch {
	case says(err, "No updates are to be performed"):
		return false, nil
	case says(err, "_IN_PROGRESS state"): // the answer to an earlier call was lost
		return true, nil
	}
	return true, objectstore.ServiceError("CloudFormation UpdateStack", err)
}

// Delete implements Backend.
func (c *CloudFormation) Delete(ctx context.Context, name string) error {
	_, err := c.client.DeleteStack(ctx, &cfn.DeleteStackInput{StackName: &name, RoleARN: c.role})
	return objectstore.ServiceError("CloudFormation DeleteStack", err)
}
