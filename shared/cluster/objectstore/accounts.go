package objectstore

import (
	"context"
	"errors"
	"net/url"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/smithy-go"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Location is where a store is.
type Location struct {
	Endpoint url.URL
	Region   string
}

// OnAWS reports whether the store is Amazon S3 itself.
func (l Location) OnAWS() bool {
	return strings.HasSuffix(strings.TrimSuffix(l.Endpoint.Hostname(), ".cn"), ".amazonaws.com")
}

// Location returns where the store is.
func (s *S3) Location() Location { return Location{*s.base, s.region} }

// CreateBucket creates another bucket in the same store and account. One that the account already has is no error.
func (s *S3) CreateBucket(ctx context.Context, name string) error {
	in := &s3.CreateBucketInput{Bucket: &name}
	if s.Location().OnAWS() && s.region != defaultRegion { // S3 rejects a constraint for its default region
		in.CreateBucketConfiguration = &types.CreateBucketConfiguration{LocationConstraint: types.BucketLocationConstraint(s.region)}
	}
	_, err := s.client.CreateBucket(ctx, in)
	api, isAPI := errors.AsType[smithy.APIError](err)
	switch {
	case err == nil, isAPI && api.ErrorCode() == "BucketAlreadyOwnedByYou":
		return nil
	case api != nil && api.ErrorCode() == "BucketAlreadyExists":
		return ci.Errorf(ci.Conflict, "cannot create bucket %s: the name belongs to another account", name)
	}
	return ci.Errorf(kindOf(err), "cannot create bucket %s: %w", name, storeError{err})
}

// RoleRequest asks for temporary credentials.
type RoleRequest struct {
	Role    string // ARN
	Session string // appears in the provider's audit log
	// Policy is a session policy in JSON. If it is empty, the credentials can do all that the
	// role can. MinIO ignores the role, and then grants all that the store's own keys can do.
	Policy   string
	Duration time.Duration
	// ExternalID, if set, is what the role's trust policy sees as sts:ExternalId.
	ExternalID string
}

// Credentials are temporary keys.
type Credentials struct {
	AccessKeyID, SecretAccessKey, SessionToken string
	Expiration                                 time.Time
}

// As returns the same bucket with other credentials. It shares the connections of s.
func (s *S3) As(c Credentials) Bucket {
	return newS3(s.cfg, s.base, s.http, credentials.NewStaticCredentialsProvider(c.AccessKeyID, c.SecretAccessKey, c.SessionToken))
}

// AssumeRole calls STS with the store's credentials: the regional endpoint on AWS, and otherwise the store's own.
func (s *S3) AssumeRole(ctx context.Context, r RoleRequest) (Credentials, error) {
	opts := sts.Options{
		Region: s.region, Credentials: s.creds, HTTPClient: s.http,
		Retryer: retryer(maxAttempts, func(o *retry.StandardOptions) { o.MaxBackoff = maxBackoff }),
	}
	if !s.Location().OnAWS() {
		opts.BaseEndpoint = aws.String(s.base.String())
	}
	in := &sts.AssumeRoleInput{RoleArn: &r.Role, RoleSessionName: &r.Session, DurationSeconds: aws.Int32(int32(r.Duration.Seconds()))}
	if r.Policy != "" {
		in.Policy = &r.Policy
	}
	if r.ExternalID != "" {
		in.ExternalId = &r.ExternalID
	}
	out, err := sts.New(opts).AssumeRole(ctx, in)
	if err != nil {
		return Credentials{}, ci.Errorf(kindOf(err), "STS AssumeRole failed: %w", storeError{err})
	}
	c := out.Credentials
	if c == nil || c.AccessKeyId == nil || c.Expiration == nil {
		return Credentials{}, ci.Errorf(ci.Unsupported, "STS AssumeRole failed: the store at %s returned no credentials", s.base)
	}
	return Credentials{*c.AccessKeyId, aws.ToString(c.SecretAccessKey), aws.ToString(c.SessionToken), *c.Expiration}, nil
}
