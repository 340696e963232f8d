package awscheck

import (
	"context"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/slipway-ci/slipway/coordinator/aws/awsaccess"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// objects is where a task tries the actions on objects.
type objects struct {
	client      *s3.Client
	bucket, key string
	listPrefix  string
}

// s3Error takes the results of an S3 call.
func s3Error[T any](_ T, err error) error { return objectstore.ServiceError("S3 call", err) }

// inStore returns a place in the cluster's bucket that both coordinators and agents may write.
func (c *Checker) inStore(cfg aws.Config) objects {
	endpoint := c.cfg.Store.Location().Endpoint
	cfg.BaseEndpoint = aws.String(endpoint.String())
	return objects{
		client: awsaccess.S3(cfg), bucket: c.cfg.Store.Name(),
		key: logpath.ProbeRoot(c.cfg.Root, "") + "/doctor/aws", listPrefix: logpath.Caches(c.cfg.Root, "_probe"),
	}
}

func (c *Checker) tryStore(ctx context.Context, t *task) {
	o := c.inStore(c.cfg.Store.ServiceConfig())
	o.tryListingUploads(ctx, t)
	o.tryObjects(ctx, t, false)
}

func (c *Checker) tryAgents(ctx context.Context, t *task) {
	if c.cfg.IssueToAgents == nil {
		t.identity = "the agents"
		t.add("s3:*", Untried, "without store.agent_sts, agents use their own credentials", "run `slipway doctor` on an agent's host")
		return
	}
	var session objectstore.Credentials
	t.require(assumeRole, c.cfg.AgentRole, func() (err error) {
		session, err = c.cfg.IssueToAgents(ctx, ci.Pool{Shared: true})
		return err
	})
	t.identity = c.cfg.AgentRole
	o := c.inStore(c.cfg.AWS.ConfigWith(session, c.cfg.AWS.Region()))
	o.key += "-agents" // tryStore runs concurrently
	o.tryObjects(ctx, t, false)
}

// tryBucket creates a bucket as the coordinators, and uses it as a service.
func (c *Checker) tryBucket(ctx context.Context, t *task, s site) {
	if s.account.Role == "" && c.cfg.BucketRole == "" && c.cfg.Store.Location().OnAWS() {
		t.add("s3:CreateBucket", Untried, "store.bucket_role is not set", "set it if services declare buckets in the cluster's account")
		return
	}
	name := s.prefix + "bucket"
	created := t.require("s3:CreateBucket", name, func() error { return c.cfg.AWS.CreateBucket(ctx, s.environment, s.account, name) })
	session := c.actAsService(ctx, t, s, []string{name}, nil)
	o := objects{client: awsaccess.S3(c.cfg.AWS.ConfigWith(session, c.regionOf(s))), bucket: name, key: probeName}
	t.try("s3:GetBucketLocation", name, func() error {
		return s3Error(o.client.GetBucketLocation(ctx, &s3.GetBucketLocationInput{Bucket: &name}))
	})
	o.tryListingUploads(ctx, t)
	o.tryObjects(ctx, t, true)
	if !created {
		return
	}
	t.identity = s.manager
	t.cleanUp(ctx, "s3:DeleteBucket", name, func(ctx context.Context) error {
		cfg, err := c.cfg.AWS.Config(ctx, s.environment, s.account)
		if err != nil {
			return err
		}
		return s3Error(awsaccess.S3(cfg).DeleteBucket(ctx, &s3.DeleteBucketInput{Bucket: &name}))
	})
}

func (o objects) tryListingUploads(ctx context.Context, t *task) {
	t.try("s3:ListBucketMultipartUploads", o.bucket, func() error {
		return s3Error(o.client.ListMultipartUploads(ctx, &s3.ListMultipartUploadsInput{Bucket: &o.bucket, Prefix: &o.key}))
	})
}

// tryObjects deletes first, so that it never writes what it could not delete.
func (o objects) tryObjects(ctx context.Context, t *task, withTags bool) {
	at := o.bucket + "/" + o.key
	remove := func(ctx context.Context) error {
		return s3Error(o.client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &o.bucket, Key: &o.key}))
	}
	t.try("s3:ListBucket", o.bucket, func() error {
		return s3Error(o.client.ListObjectsV2(ctx, &s3.ListObjectsV2Input{Bucket: &o.bucket, Prefix: &o.listPrefix, MaxKeys: aws.Int32(1)}))
	})
	t.require("s3:DeleteObject", at, func() error { return remove(ctx) })
	written := t.require("s3:PutObject", at, func() error {
		return s3Error(o.client.PutObject(ctx, &s3.PutObjectInput{Bucket: &o.bucket, Key: &o.key, Body: strings.NewReader("ok")}))
	})
	t.try("s3:GetObject", at, func() error {
		out, err := o.client.GetObject(ctx, &s3.GetObjectInput{Bucket: &o.bucket, Key: &o.key})
		if err == nil {
			err = out.Body.Close()
		}
		return s3Error(out, err)
	})
	if withTags {
		o.tryTags(ctx, t, at)
	}
	o.tryMultipart(ctx, t, at)
	if !written {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	err := leftBehind(at, remove(ctx))
	if err != nil {
		t.fail("s3:DeleteObject", at, err)
	}
}

func (o objects) tryTags(ctx context.Context, t *task, at string) {
	t.try("s3:PutObjectTagging", at, func() error {
		tags := &types.Tagging{TagSet: []types.Tag{{Key: aws.String("slipway"), Value: aws.String(probeName)}}}
		return s3Error(o.client.PutObjectTagging(ctx, &s3.PutObjectTaggingInput{Bucket: &o.bucket, Key: &o.key, Tagging: tags}))
	})
	t.try("s3:GetObjectTagging", at, func() error {
		return s3Error(o.client.GetObjectTagging(ctx, &s3.GetObjectTaggingInput{Bucket: &o.bucket, Key: &o.key}))
	})
}

// tryMultipart completes an upload that it cannot abort, so that deleting the object removes it.
func (o objects) tryMultipart(ctx context.Context, t *task, at string) {
	var upload *string
	if t.blocker == "" {
		out, err := o.client.CreateMultipartUpload(ctx, &s3.CreateMultipartUploadInput{Bucket: &o.bucket, Key: &o.key})
		if err != nil {
			t.fail("s3:PutObject", at, s3Error(out, err))
			t.blocker = "s3:PutObject"
		} else {
			upload = out.UploadId
		}
	}
	t.try("s3:ListMultipartUploadParts", at, func() error {
		return s3Error(o.client.ListParts(ctx, &s3.ListPartsInput{Bucket: &o.bucket, Key: &o.key, UploadId: upload}))
	})
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	aborted := t.try("s3:AbortMultipartUpload", at, func() error {
		return s3Error(o.client.AbortMultipartUpload(ctx, &s3.AbortMultipartUploadInput{Bucket: &o.bucket, Key: &o.key, UploadId: upload}))
	})
	if aborted || upload == nil {
		return
	}
	err := o.complete(ctx, upload)
	if err != nil {
		t.add("s3:AbortMultipartUpload", Fail, "an empty upload to "+at+" remains: "+err.Error(), "abort the upload "+*upload)
	}
}

func (o objects) complete(ctx context.Context, upload *string) error {
	first := aws.Int32(1)
	part, err := o.client.UploadPart(ctx, &s3.UploadPartInput{
		Bucket: &o.bucket, Key: &o.key, UploadId: upload, PartNumber: first, Body: strings.NewReader("ok"),
	})
	if err != nil {
		return s3Error(part, err)
	}
	parts := &types.CompletedMultipartUpload{Parts: []types.CompletedPart{{PartNumber: first, ETag: part.ETag}}}
	return s3Error(o.client.CompleteMultipartUpload(ctx, &s3.CompleteMultipartUploadInput{
		Bucket: &o.bucket, Key: &o.key, UploadId: upload, MultipartUpload: parts,
	}))
}
