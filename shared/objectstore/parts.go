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
	partBackoff    = 250 * time.Millisecond // more from try to try
	maxPartBackoff = 5 * time.Second
)

// parts is the client of uploads in parts. Whoever gives up in the midst of one sends all of
// it again, so there it has patience. Before the first part nothing is lost: the caller
// hears of an outage as soon as from any other call.
type parts struct{ *s3.Client }

// UploadPart puts one part.
func (p parts) UploadPart(ctx context.Context, in *s3.UploadPartInput, opts ...func(*s3.Options)) (*s3.UploadPartOutput, error) {
	var err error
	if in.ContentMD5, err = contentMD5(in.Body); err != nil {
		return nil, err
	}
	return p.Client.UploadPart(ctx, in, append(slices.Clip(opts), patiently)...)
}

// PutObject puts an object that fits into one part.
func (p parts) PutObject(ctx context.Context, in *s3.PutObjectInput, opts ...func(*s3.Options)) (*s3.PutObjectOutput, error) {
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

// CompleteMultipartUpload makes an object of the parts.
func (p parts) CompleteMultipartUpload(ctx context.Context, in *s3.CompleteMultipartUploadInput, opts ...func(*s3.Options)) (*s3.CompleteMultipartUploadOutput, error) {
	return p.Client.CompleteMultipartUpload(ctx, in, append(slices.Clip(opts), patiently)...)
}

func patiently(o *s3.Options) {
	o.Retryer = retryer(partAttempts, func(o *retry.StandardOptions) {
		o.Backoff = retry.BackoffDelayerFunc(func(attempt int, _ error) (time.Duration, error) {
			return min(time.Duration(attempt)*partBackoff, maxPartBackoff), nil
		})
	})
}

// retryer tries what may succeed another time, and nothing else.
func retryer(attempts int, more func(*retry.StandardOptions)) aws.Retryer {
	return retry.NewStandard(func(o *retry.StandardOptions) {
		o.MaxAttempts = attempts
		// The token bucket would make one outage fail later calls at once.
		o.RateLimiter = noLimit{}
	}, more)
}
