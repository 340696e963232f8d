package objectstore

import (
	"context"
	"crypto/md5"
	"encoding/base64"
	"io"
	"slices"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/slipway-ci/slipway/shared/ci"
)

// A part is tried this often, over four minutes or more.
const (
	partAttempts   = 60
	partBackoff    = 250 * time.Millisecond // grows with each attempt
	maxPartBackoff = 5 * time.Second
)

// partsClient is the client for multipart uploads. It retries parts for a long time, because a failed upload must be
// repeated from the start. Before the first part there is nothing to lose, so an outage is reported as quickly as by
// any other call.
type partsClient struct{ *s3.Client }

// UploadPart puts one part.
func (p partsClient) UploadPart(ctx context.Context, in *s3.UploadPartInput, opts ...func(*s3.Options)) (*s3.UploadPartOutput, error) {
	var err error
	if in.ContentMD5, err = contentMD5(in.Body); err != nil {
		return nil, err
	}
	return p.Client.UploadPart(ctx, in, append(slices.Clip(opts), withLongRetries)...)
}

// PutObject puts an object that fits into one part.
func (p partsClient) PutObject(ctx context.Context, in *s3.PutObjectInput, opts ...func(*s3.Options)) (*s3.PutObjectOutput, error) {
	var err error
	if in.ContentMD5, err = contentMD5(in.Body); err != nil {
		return nil, err
	}
	return p.Client.PutObject(ctx, in, opts...)
}

// contentMD5 reads and rewinds a body. Buckets with Object Lock require a checksum, and
// Content-MD5 is the one that every store accepts.
func contentMD5(body io.Reader) (*string, error) {
	data, ok := body.(io.ReadSeeker)
	if !ok {
		return nil, ci.Errorf(ci.Internal, "cannot compute the checksum of an upload: %T cannot be rewound", body)
	}
	sum := md5.New()
	n, err := io.Copy(sum, data)
	if err == nil {
		_, err = data.Seek(-n, io.SeekCurrent)
	}
	return aws.String(base64.StdEncoding.EncodeToString(sum.Sum(nil))), err
}

// CompleteMultipartUpload combines the parts into an object.
func (p partsClient) CompleteMultipartUpload(ctx context.Context, in *s3.CompleteMultipartUploadInput, opts ...func(*s3.Options)) (*s3.CompleteMultipartUploadOutput, error) {
	return p.Client.CompleteMultipartUpload(ctx, in, append(slices.Clip(opts), withLongRetries)...)
}

func withLongRetries(o *s3.Options) {
	o.Retryer = retryer(partAttempts, func(o *retry.StandardOptions) {
		o.Backoff = retry.BackoffDelayerFunc(func(attempt int, _ error) (time.Duration, error) {
			return min(time.Duration(attempt)*partBackoff, maxPartBackoff), nil
		})
	})
}

// retryer retries only transient errors.
func retryer(attempts int, more func(*retry.StandardOptions)) aws.Retryer {
	return retry.NewStandard(func(o *retry.StandardOptions) {
		o.MaxAttempts = attempts
		// With the SDK's token bucket, one outage would make later calls fail without a retry.
		o.RateLimiter = noLimit{}
	}, more)
}
