package awscheck

import (
	"context"

	"github.com/slipway-ci/slipway/coordinator/aws/awsaccess"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/service"
)

const assumeRole = "sts:AssumeRole"

// tryAccount does not use a cached session, which would hide a change of the trust policy.
func (c *Checker) tryAccount(ctx context.Context, t *task, s site) {
	t.identity = coordinators
	request := awsaccess.AccountRequest(s.environment, s.account)
	if t.try(assumeRole, request.Role, func() error { return c.cfg.AWS.CheckAccount(ctx, s.environment, s.account) }) {
		c.tryWithoutExternalID(ctx, t, request)
	}
}

// tryWithoutExternalID warns of a role that could also be bound as a tenant's role, for which none is sent.
func (c *Checker) tryWithoutExternalID(ctx context.Context, t *task, request objectstore.RoleRequest) {
	const condition = "sts:ExternalId"
	expected := request.ExternalID
	request.ExternalID = ""
	_, err := c.cfg.AWS.AssumeRole(ctx, request)
	switch {
	case err == nil:
		t.add(condition, Warn, request.Role+" can be assumed without an external ID", "require the external ID "+expected+" in its trust policy")
	case ci.KindOf(err) == ci.Forbidden:
		t.add(condition, OK, request.Role+" refuses a call without its external ID", "")
	default:
		t.add(condition, Untried, err.Error(), "run the check again")
	}
}

func (c *Checker) tryServiceRole(ctx context.Context, t *task, access service.CloudAccess) {
	ok := t.try(assumeRole, access.Role, func() error {
		_, err := c.cfg.IssueToService(ctx, access)
		return err
	})
	if ok && access.ExternalID != "" {
		session := access.Key.Environment + "." + access.Key.Service
		c.tryWithoutExternalID(ctx, t, objectstore.RoleRequest{Role: access.Role, Session: session, ExternalID: access.ExternalID})
	}
	t.identity = access.Role
	t.add("*", Untried, "Slipway does not know what the role's services need", "allow the role to use their buckets and other resources")
}

func (c *Checker) tryRegistry(ctx context.Context, t *task, s *ci.Secret) {
	var session objectstore.Credentials
	request, region, err := c.cfg.AWS.RegistryRequest(s.ID.Tenant, s.Target, s.Role)
	ok := t.require(assumeRole, s.Role, func() error {
		if err == nil {
			session, err = c.cfg.AWS.AssumeRole(ctx, request)
		}
		return err
	})
	if ok {
		c.tryWithoutExternalID(ctx, t, request)
	}
	t.identity = s.Role
	t.try("ecr:GetAuthorizationToken", "*", func() error {
		_, err := c.cfg.AWS.LoginWith(ctx, session, region, s.Target)
		return err
	})
	t.add("ecr:BatchGetImage, ecr:PutImage", Untried, "a credential names no repository to pull from or push to", "run a build that uses the credential")
}
