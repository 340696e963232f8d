package objectstore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/feature/s3/transfermanager"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/slipway-ci/slipway/shared/ci"
)

var errSize = errors.New("the data does not have the declared length")

// Put implements Bucket. It sends up to 8 MiB in one request, and larger objects in parts of 8 MiB, three at a time.
func (s *S3) Put(ctx context.Context, key string, r io.Reader, size int64, opt PutOptions) (string, error) {
	if key == "" {
		return "", ci.Errorf(ci.Invalid, "cannot put %s: the key is empty", s.objectURL(key))
	}
	if size > maxSize {
		return "", ci.Errorf(ci.Invalid, "cannot put %s: it has %d bytes, the limit is %d; put it in parts", s.objectURL(key), size, int64(maxSize))
	}
	if size >= 0 && size <= partSize {
		return s.putSingle(ctx, key, r, size, opt)
	}
	data := &sizeChecker{r: r, left: size, known: size >= 0}
	in := &transfermanager.UploadObjectInput{
		Bucket: &s.bucket, Key: &key,
		Body:        data,
		ContentType: aws.String("application/octet-stream"),
	}
	if opt.ContentType != "" {
		in.ContentType = &opt.ContentType
	}
	if size > 0 {
		// Only a known size lets the part size grow past 80 GB.
		in.ContentLength = &size
	}
	if opt.IfNoneMatch {
		in.IfNoneMatch = aws.String("*")
	}
	out, err := s.upload.UploadObject(ctx, in)
	if errors.Is(err, errSize) {
		return "", ci.Errorf(ci.Invalid, "cannot put %s of %d bytes: %w", s.objectURL(key), size, errSize)
	}
	if err != nil && data.err != nil {
		return "", ci.Errorf(ci.KindOf(data.err), "cannot put %s: cannot read the data to upload: %w", s.objectURL(key), data.err)
	}
	if err != nil {
		return "", s.wrapError("put", key, err)
	}
	return aws.ToString(out.ETag), nil
}

// putSingle uploads an object in one request. The transfer manager would allocate several parts for it, however small
// it is.
func (s *S3) putSingle(ctx context.Context, key string, r io.Reader, size int64, opt PutOptions) (string, error) {
	body, ok := r.(*bytes.Reader)
	if !ok {
		data := make([]byte, size)
		n, err := io.ReadFull(r, data)
		if err == nil || errors.Is(err, io.EOF) {
			var more int
			if more, err = io.ReadFull(r, make([]byte, 1)); errors.Is(err, io.EOF) {
				err = nil
			}
			n += more
		}
		if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
			return "", ci.Errorf(ci.KindOf(err), "cannot put %s: cannot read the data to upload: %w", s.objectURL(key), err)
		}
		if int64(n) != size {
			return "", ci.Errorf(ci.Invalid, "cannot put %s of %d bytes: %w", s.objectURL(key), size, errSize)
		}
		body = bytes.NewReader(data)
	}
	if int64(body.Len()) != size {
		return "", ci.Errorf(ci.Invalid, "cannot put %s of %d bytes: %w", s.objectURL(key), size, errSize)
	}
	contentType := cmp.Or(opt.ContentType, "application/octet-stream")
	in := &s3.PutObjectInput{Bucket: &s.bucket, Key: &key, Body: io.NewSectionReader(body, body.Size()-size, size), ContentLength: &size, ContentType: &contentType}
	if opt.IfNoneMatch {
		in.IfNoneMatch = aws.String("*")
	}
	out, err := partsClient{s.client}.PutObject(ctx, in)
	if err != nil {
		return "", s.wrapError("put", key, err)
	}
	return aws.ToString(out.ETag), nil
}

// sizeChecker fails before the end of a body whose length differs from the declared one, so that the object is not
// created.
type sizeChecker struct {
	r     io.Reader
	left  int64
	known bool
	err   error // the error of r, which must not be reported as the store's
}

func (s *sizeChecker) Read(p []byte) (int, error) {
	n, err := s.r.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		s.err = err
	}
	if !s.known {
		return n, err
	}
	s.left -= int64(n)
	if s.left < 0 || errors.Is(err, io.EOF) && s.left > 0 {
		return 0, errSize
	}
	return n, err
}
