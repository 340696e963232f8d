// Package cloud creates the buckets that services declare, and issues the
// temporary credentials with which their instances use buckets and IAM roles,
// and with which agents use the cluster's bucket.
package cloud

import (
	"cmp"
	"context"
	"encoding/json"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// credentialsLife is the most that AWS allows a coordinator that itself runs under a role.
	credentialsLife = time.Hour
	// maxPolicy and maxSessionName are limits of STS.
	maxPolicy      = 2048
	maxSessionName = 64
	// anyRole is sent to stores that require an ARN and ignore it, as MinIO does.
	anyRole = "arn:aws:iam::000000000000:role/slipway"
)

// bucketActions cover a bucket's objects, but not its policy, its ACLs or its deletion.
var bucketActions = []string{
	"s3:ListBucket", "s3:ListBucketMultipartUploads", "s3:GetBucketLocation", "s3:GetObject", "s3:PutObject", "s3:DeleteObject",
	"s3:GetObjectTagging", "s3:PutObjectTagging", "s3:AbortMultipartUpload", "s3:ListMultipartUploadParts",
}

// Store is the cluster's object store.
type Store interface {
	Location() objectstore.Location
	CreateBucket(ctx context.Context, name string) error
	AssumeRole(ctx context.Context, r objectstore.RoleRequest) (objectstore.Credentials, error)
}

// Accounts reaches the AWS accounts of environments.
type Accounts interface {
	// AssumeRole fails if the store ignores roles.
	AssumeRole(ctx context.Context, r objectstore.RoleRequest) (objectstore.Credentials, error)
	CreateBucket(ctx context.Context, environment string, account service.AWSAccount, name string) error
}

// Issuer gets services' credentials from STS.
type Issuer struct {
	Store Store
	// BucketRole is assumed, with a session policy, for tenants that have no role of their own.
	BucketRole string
	// Accounts is needed for environments with an account, and for services with a role, of their own.
	Accounts Accounts
}

// Issue returns new credentials for the given access.
func (i *Issuer) Issue(ctx context.Context, a service.CloudAccess) (*service.CloudCredentials, error) {
	assume, honorsRoles := i.Store.AssumeRole, i.Store.Location().OnAWS()
	if a.Account.Role != "" || a.ExternalID != "" {
		if i.Accounts == nil {
			return nil, errNoAccounts
		}
		assume, honorsRoles = i.Accounts.AssumeRole, true
	}
	r, err := i.request(a, honorsRoles)
	if err != nil {
		return nil, err
	}
	c, err := assume(ctx, r)
	if err != nil {
		return nil, ci.Errorf(ci.KindOf(err), "cannot get cloud credentials for %s: %w", a.Key, err)
	}
	return &service.CloudCredentials{
		Access: a.Digest(), LocalStore: i.localStore(),
		AccessKeyID: c.AccessKeyID, SecretAccessKey: c.SecretAccessKey, SessionToken: c.SessionToken, Expiration: c.Expiration,
	}, nil
}

var errNoAccounts = ci.Errorf(ci.Unsupported, "this coordinator cannot assume IAM roles in other accounts")

// request decides as which role a service acts, and narrows a role that services share.
func (i *Issuer) request(a service.CloudAccess, honorsRoles bool) (objectstore.RoleRequest, error) {
	session := strings.ReplaceAll(a.Key.String(), "/", ".")
	r := objectstore.RoleRequest{Session: session[:min(len(session), maxSessionName)], Duration: credentialsLife}
	switch {
	case honorsRoles && a.Role != "":
		r.Role, r.ExternalID = a.Role, a.ExternalID
		return r, nil
	case len(a.Buckets)+len(a.Grants) == 0 && a.Role != "":
		// Without a policy, MinIO would grant all that the cluster's own keys can do.
		return r, ci.Errorf(ci.Unsupported, "cannot assume %s: IAM roles work only when the cluster's store is Amazon S3", a.Role)
	case len(a.Buckets)+len(a.Grants) == 0:
		return r, ci.Errorf(ci.NotFound, "%s has no resources, and no role is bound to its tenant", a.Key)
	case a.Account.Role != "":
		r.Role, r.ExternalID = a.Account.Role, service.EnvironmentExternalID(a.Key.Environment)
	case honorsRoles && i.BucketRole == "":
		return r, ci.Errorf(ci.Unsupported, "resources on AWS need a role: set store.bucket_role on the coordinators, or bind a role to tenant %s", a.Tenant)
	default:
		r.Role = cmp.Or(i.BucketRole, anyRole)
	}
	r.Policy = sessionPolicy(r.Role, a.Buckets, a.Grants)
	if len(r.Policy) > maxPolicy && len(a.Buckets) > 0 {
		// Only a rollout that replaces many resources has this many.
		r.Policy = sessionPolicy(r.Role, abbreviated(a.Buckets), a.Grants)
	}
	if len(r.Policy) > maxPolicy {
		return r, ci.Errorf(ci.Invalid, "the permissions for the resources of %s take %d characters, and STS allows %d; use fewer resources",
			a.Key, len(r.Policy), maxPolicy)
	}
	return r, nil
}

// abbreviated replaces the sorted names of a service's own buckets by a pattern that matches no other service's.
func abbreviated(buckets []string) (patterns []string) {
	for _, name := range buckets {
		if prefix, own := service.CutServiceBucketPrefix(name); own {
			name = prefix + "*"
		}
		patterns = append(patterns, name)
	}
	return slices.Compact(patterns)
}

func sessionPolicy(role string, buckets []string, grants []service.Grant) string {
	var resources []string
	for _, name := range buckets {
		arn := "arn:" + partition(role) + ":s3:::" + name
		resources = append(resources, arn, arn+"/*")
	}
	var statements []any
	for _, g := range append([]service.Grant{{Actions: bucketActions, Resources: resources}}, grants...) {
		if len(g.Resources) > 0 {
			statements = append(statements, map[string]any{"Effect": "Allow", "Action": g.Actions, "Resource": g.Resources})
		}
	}
	policy, _ := json.Marshal(map[string]any{"Version": "2012-10-17", "Statement": statements}) // plain data
	return string(policy)
}

// localStore returns the address of a store on loopback, which containers reach only through their proxy.
func (i *Issuer) localStore() string {
	u := i.Store.Location().Endpoint
	ip, _ := netip.ParseAddr(u.Hostname()) // a name is not loopback
	if u.Scheme != "http" || !ip.IsLoopback() && u.Hostname() != "localhost" {
		return ""
	}
	return net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "80"))
}

// AddEnv tells AWS SDKs where the store is, if env has the credentials endpoint. It replaces no variable.
func (i *Issuer) AddEnv(env map[string]string) {
	if env[service.CredentialsVariable] == "" {
		return
	}
	at := i.Store.Location()
	env["AWS_REGION"] = cmp.Or(env["AWS_REGION"], env["AWS_DEFAULT_REGION"], at.Region)
	env["AWS_DEFAULT_REGION"] = cmp.Or(env["AWS_DEFAULT_REGION"], env["AWS_REGION"])
	switch {
	case at.OnAWS() || env["AWS_ENDPOINT_URL_S3"] != "":
	case i.localStore() != "":
		env["AWS_ENDPOINT_URL_S3"] = "http://" + service.StoreAddress
	default:
		env["AWS_ENDPOINT_URL_S3"] = at.Endpoint.String()
	}
}
