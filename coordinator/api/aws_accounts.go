package api

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// AWSAccounts reaches the accounts of environments.
type AWSAccounts interface {
	// Region returns the region of the cluster's store.
	Region() string
	// CheckAccount returns why coordinators cannot act in an environment's account, or nil.
	CheckAccount(ctx context.Context, environment string, account service.AWSAccount) error
}

// setAWS applies the settings for the account and the service roles.
func (s environmentService) setAWS(ctx context.Context, e *service.Environment, set *pb.EnvironmentSettings) error {
	err := s.setServiceRoles(e, set.GetServiceRoles())
	if err != nil {
		return err
	}
	if set.AwsRole == nil && set.AwsRegion == nil {
		if set.GetAwsLeaveBuckets() && e.AWS.Role != "" {
			return ci.FieldErrorf(ci.Invalid, "aws_leave_buckets", "--aws-leave-buckets goes with --aws-role or --aws-region")
		}
		return nil
	}
	return s.setAccount(ctx, e, set)
}

// setAccount refuses a role that the coordinators cannot assume, so that no deployment has to find out.
func (s environmentService) setAccount(ctx context.Context, e *service.Environment, set *pb.EnvironmentSettings) error {
	if set.AwsRole != nil {
		e.AWS.Role = set.GetAwsRole()
	}
	if e.AWS.Role == "" {
		e.AWS.Region = set.GetAwsRegion()
		return e.AWS.Check()
	}
	accounts := s.a.cfg.AWSAccounts
	if set.AwsRegion != nil {
		e.AWS.Region = set.GetAwsRegion()
	}
	e.AWS.Region = cmp.Or(e.AWS.Region, accounts.Region())
	err := e.AWS.Check()
	if err != nil {
		return err
	}
	err = accounts.CheckAccount(ctx, e.Name, e.AWS)
	if err != nil {
		// The caller's own credentials are not at fault, whatever AWS says about the coordinator's.
		return ci.FieldErrorf(ci.Invalid, "aws_role", "%v", err)
	}
	return nil
}

func (s environmentService) setServiceRoles(e *service.Environment, changes map[string]string) error {
	const field = "service_roles"
	roles := map[string]string{}
	maps.Copy(roles, e.ServiceRoles)
	for _, key := range slices.Sorted(maps.Keys(changes)) {
		tenant, name, ok := strings.Cut(key, "/")
		if !ok {
			return ci.FieldErrorf(ci.Invalid, field, "%q is not TENANT/SERVICE", ci.Cut(key, maxName))
		}
		if changes[key] == "" {
			if roles[key] == "" {
				return ci.FieldErrorf(ci.NotFound, field, "service %q has no role in environment %s", ci.Cut(key, 2*maxName), e.Name)
			}
			delete(roles, key)
			continue
		}
		if s.a.cfg.Store.View().Tenant(ci.TenantID(tenant)) == nil {
			return ci.FieldErrorf(ci.NotFound, field, "there is no tenant %q", ci.Cut(tenant, maxName))
		}
		err := cmp.Or(service.CheckName("service", name), service.CheckRole(field, changes[key]))
		if err != nil {
			return err
		}
		roles[key] = changes[key]
	}
	e.ServiceRoles = nil
	if len(roles) > 0 {
		e.ServiceRoles = roles
	}
	return nil
}

// renderAWS adds the account, and the service roles of the tenants that the caller can see.
func renderAWS(out *pb.Environment, e *service.Environment, in func(ci.TenantID) bool) {
	if e.AWS.Role != "" {
		out.Aws = &pb.EnvironmentAccount{
			Account: e.AWS.Location().Account, Region: e.AWS.Region, Role: e.AWS.Role, ExternalId: service.EnvironmentExternalID(e.Name),
		}
	}
	out.ServiceRoles = map[string]string{}
	for key, arn := range e.ServiceRoles {
		tenant, _, _ := strings.Cut(key, "/")
		if in(ci.TenantID(tenant)) {
			out.ServiceRoles[key] = arn
		}
	}
}

// accountWarnings reports identities that stay outside the environment's account.
func accountWarnings(e *service.Environment) (warnings []string) {
	account := e.AWS.Location().Account
	if account == "" {
		return nil
	}
	roles := map[string]string{}
	maps.Copy(roles, e.ServiceRoles)
	for tenant, arn := range e.Roles {
		roles[string(tenant)] = arn
	}
	for _, owner := range slices.Sorted(maps.Keys(roles)) {
		if service.RoleAccount(roles[owner]) != account {
			warnings = append(warnings, fmt.Sprintf("the role of %s is not in account %s, so it cannot use the resources of environment %s; "+
				"bind another with --iam-role", owner, account, e.Name))
		}
	}
	return warnings
}

// checkMayBindRole is the rule for registry credentials. A tenant's administrator must not choose
// which role the coordinators assume: they can assume the roles of other tenants too.
func checkMayBindRole(c Caller) error {
	if c.roleIn("") != ci.RoleAdmin {
		return ci.FieldErrorf(ci.Forbidden, "registry_role", "only a cluster administrator can bind an IAM role to a registry credential")
	}
	return nil
}
