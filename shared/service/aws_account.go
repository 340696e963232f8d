package service

import (
	"strings"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
)

// AWSAccount is where an environment's buckets, stacks and identities are.
// The zero value is the account and region of the cluster's store.
type AWSAccount struct {
	// Role is the ARN of the role that coordinators assume in the account.
	Role   string
	Region string
}

// AWSLocation is an account and a region. The zero value is those of the cluster's store.
type AWSLocation struct {
	Account string // 12 digits
	Region  string
}

// Location returns where the account's resources are. Another role of the same account has the same location.
func (a AWSAccount) Location() AWSLocation {
	return AWSLocation{Account: RoleAccount(a.Role), Region: a.Region}
}

// String describes the location in a sentence.
func (l AWSLocation) String() string {
	if l == (AWSLocation{}) {
		return "the cluster's own account"
	}
	return "account " + l.Account + " (" + l.Region + ")"
}

// BucketPrefix starts the names of a tenant's buckets in an environment at this location.
// Bucket names are global, so each location needs its own.
func (l AWSLocation) BucketPrefix(cluster string, tenant ci.TenantID, environment string) string {
	if l != (AWSLocation{}) {
		environment += "@" + l.Account + "/" + l.Region
	}
	return BucketPrefix(cluster, tenant, environment)
}

var (
	awsRole   = lazyregexp.New(`^arn:aws[a-z-]{0,12}:iam::([0-9]{12}):role/[\w+=,.@/-]{1,512}$`)
	awsRegion = lazyregexp.New(`^[a-z]{2,4}(-[a-z]{1,12}){1,2}-[0-9]{1,2}$`)
)

// RoleAccount returns the account ID in a role's ARN, or "" if the ARN is not that of an AWS role.
func RoleAccount(arn string) string {
	match := awsRole.FindStringSubmatch(arn)
	if match == nil {
		return ""
	}
	return match[1]
}

// CheckRole returns an error for the field unless arn is the ARN of an AWS role.
func CheckRole(field, arn string) error {
	if RoleAccount(arn) == "" {
		return ci.FieldErrorf(ci.Invalid, field, "%q is not the ARN of a role, such as arn:aws:iam::123456789012:role/slipway", ci.Cut(arn, 200))
	}
	return nil
}

// SameRole reports whether two ARNs name one role. IAM role names are unique in
// an account, whatever their path and case.
func SameRole(a, b string) bool {
	name := func(arn string) string { return arn[strings.LastIndexByte(arn, '/')+1:] }
	return RoleAccount(a) != "" && RoleAccount(a) == RoleAccount(b) && strings.EqualFold(name(a), name(b))
}

// Check validates the role and the region.
func (a AWSAccount) Check() error {
	if a == (AWSAccount{}) {
		return nil
	}
	if a.Role == "" {
		return ci.FieldErrorf(ci.Invalid, "aws_region", "a region needs a role in the environment's account; pass --aws-role too")
	}
	err := CheckRole("aws_role", a.Role)
	if err != nil {
		return err
	}
	if !awsRegion.MatchString(a.Region) {
		return ci.FieldErrorf(ci.Invalid, "aws_region", "%q is not an AWS region, such as eu-west-1", ci.Cut(a.Region, 100))
	}
	return nil
}

// An external ID tells a role's trust policy on whose behalf a coordinator calls. Coordinators
// derive it from names, so no caller can choose it. Trust policies contain it, so it must never change.

// EnvironmentExternalID is sent when a coordinator assumes an environment's account role.
func EnvironmentExternalID(environment string) string { return "slipway:environment:" + environment }

// ServiceExternalID is sent when a coordinator assumes a service's own role.
func ServiceExternalID(environment string, tenant ci.TenantID, service string) string {
	return "slipway:service:" + environment + "/" + ServiceRoleKey(tenant, service)
}

// RegistryExternalID is sent when a coordinator assumes the role of a tenant's registry credential.
func RegistryExternalID(tenant ci.TenantID) string { return "slipway:registry:" + string(tenant) }

// ServiceRoleKey returns the key of Environment.ServiceRoles. It has the tenant, because
// another tenant can take the name of a service that was removed.
func ServiceRoleKey(tenant ci.TenantID, service string) string { return string(tenant) + "/" + service }

// RoleOf returns the role as which a service acts, or "". A service's own role takes precedence
// over its tenant's, which has no external ID.
func (e *Environment) RoleOf(tenant ci.TenantID, service string) (role, externalID string) {
	role = e.ServiceRoles[ServiceRoleKey(tenant, service)]
	if role != "" {
		return role, ServiceExternalID(e.Name, tenant, service)
	}
	return e.Roles[tenant], ""
}
