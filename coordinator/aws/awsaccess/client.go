// Package awsaccess assumes the IAM roles that administrators have bound to environments,
// services and registry credentials, and calls AWS as them.
package awsaccess

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/smithy-go"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// sessionLife is the maximum that AWS allows a coordinator that itself runs under a role.
	sessionLife = time.Hour
	// maxSessionName is a limit of STS.
	maxSessionName = 64
	// callTimeout is shorter than an agent's call, so that the agent receives the cause.
	callTimeout = 10 * time.Second
)

// Client starts from the credentials of the cluster's store. It is safe for concurrent use.
type Client struct {
	store    *objectstore.S3
	sessions cache[objectstore.Credentials]
	logins   cache[ci.RegistryLogin]
}

// New returns a Client. It does not call AWS.
func New(store *objectstore.S3) *Client { return &Client{store: store} }

// Region returns the region of the cluster's store.
func (c *Client) Region() string { return c.store.Location().Region }

// AssumeRole returns credentials that are known to belong to the role's account.
func (c *Client) AssumeRole(ctx context.Context, r objectstore.RoleRequest) (objectstore.Credentials, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	r.Session = r.Session[:min(len(r.Session), maxSessionName)]
	r.Duration = sessionLife
	session, err := c.store.AssumeRole(ctx, r)
	if err != nil {
		return objectstore.Credentials{}, ci.Errorf(ci.KindOf(err), "cannot assume %s: %w%s", r.Role, err, remedy(r, err))
	}
	if c.store.Location().OnAWS() {
		return session, nil
	}
	// MinIO ignores the role, and returns credentials with the rights of the cluster's own keys.
	identity, err := sts.NewFromConfig(c.ConfigWith(session, c.Region())).GetCallerIdentity(ctx, nil)
	err = objectstore.ServiceError("STS GetCallerIdentity", err)
	if ci.KindOf(err) == ci.Unavailable {
		return objectstore.Credentials{}, ci.Errorf(ci.Unavailable, "cannot verify that the store supports IAM roles, as Amazon S3 does: %w", err)
	}
	if err != nil || aws.ToString(identity.Account) != service.RoleAccount(r.Role) {
		return objectstore.Credentials{}, ci.Errorf(ci.Unsupported, "cannot assume %s: IAM roles work only when the cluster's store is Amazon S3", r.Role)
	}
	return session, nil
}

// remedy names both policies, because STS gives one answer for either and for a role that does not exist.
func remedy(r objectstore.RoleRequest, err error) string {
	if ci.KindOf(err) != ci.Forbidden {
		return ""
	}
	text := "; the coordinators need sts:AssumeRole on the role, and the role must trust them"
	if r.ExternalID != "" {
		text += " with the external ID " + r.ExternalID
	}
	return text
}

// AccountRequest asks for the coordinators' own session in an environment's account.
func AccountRequest(environment string, account service.AWSAccount) objectstore.RoleRequest {
	return objectstore.RoleRequest{Role: account.Role, Session: "slipway-coordinator", ExternalID: service.EnvironmentExternalID(environment)}
}

// CheckAccount returns why coordinators cannot act in an environment's account, or nil.
func (c *Client) CheckAccount(ctx context.Context, environment string, account service.AWSAccount) error {
	_, err := c.AssumeRole(ctx, AccountRequest(environment, account))
	return err
}

// Config configures AWS clients that act for the coordinators in an environment's account.
func (c *Client) Config(ctx context.Context, environment string, account service.AWSAccount) (aws.Config, error) {
	if account.Role == "" {
		return c.store.ServiceConfig(), nil
	}
	session, err := c.sessions.get(ctx, environment+" "+account.Role, func(ctx context.Context) (objectstore.Credentials, error) {
		return c.AssumeRole(ctx, AccountRequest(environment, account))
	})
	if err != nil {
		return aws.Config{}, err
	}
	return c.ConfigWith(session, account.Region), nil
}

// ConfigWith configures AWS clients that use a session in a region.
func (c *Client) ConfigWith(session objectstore.Credentials, region string) aws.Config {
	cfg := c.store.ServiceConfig()
	cfg.Region = region
	cfg.Credentials = credentials.NewStaticCredentialsProvider(session.AccessKeyID, session.SecretAccessKey, session.SessionToken)
	return cfg
}

// S3 returns an S3 client for a configuration of this package.
func S3(cfg aws.Config) *s3.Client {
	return s3.NewFromConfig(cfg, func(o *s3.Options) {
		o.UsePathStyle = cfg.BaseEndpoint != nil
		o.RequestChecksumCalculation = aws.RequestChecksumCalculationWhenRequired
		o.ResponseChecksumValidation = aws.ResponseChecksumValidationWhenRequired
	})
}

// CreateBucket creates a bucket in an environment's account. One that the account already has is no error.
func (c *Client) CreateBucket(ctx context.Context, environment string, account service.AWSAccount, name string) error {
	if account.Role == "" {
		return c.store.CreateBucket(ctx, name)
	}
	cfg, err := c.Config(ctx, environment, account)
	if err != nil {
		return err
	}
	in := &s3.CreateBucketInput{Bucket: &name}
	if account.Region != "us-east-1" { // S3 rejects a constraint for its default region
		in.CreateBucketConfiguration = &types.CreateBucketConfiguration{LocationConstraint: types.BucketLocationConstraint(account.Region)}
	}
	_, err = S3(cfg).CreateBucket(ctx, in)
	switch ErrorCode(err) {
	case "BucketAlreadyOwnedByYou":
		return nil
	case "BucketAlreadyExists":
		return ci.Errorf(ci.Conflict, "cannot create bucket %s: the name belongs to another account", name)
	}
	return objectstore.ServiceError("S3 CreateBucket of "+name+" in "+account.Location().String(), err)
}

// ErrorCode returns the code with which AWS answered, or "".
func ErrorCode(err error) string {
	answer, ok := errors.AsType[smithy.APIError](err)
	if !ok {
		return ""
	}
	return answer.ErrorCode()
}

// partition returns the partition of an ARN, such as aws or aws-cn.
func partition(arn string) string {
	name, _, _ := strings.Cut(strings.TrimPrefix(arn, "arn:"), ":")
	return name
}
