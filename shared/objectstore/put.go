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

// Put implements Bucket. Up to 8 MiB go in one request, more in parts of 8 MiB,
// three at a time.
func (s *S3) Put(ctx context.Context, key string, r io.Reader, size int64, opt PutOptions) (string, error) {
	if key == "" {
		return "", ci.Errorf(ci.Invalid, "cannot put %s: the key is empty", s.at(key))
	}
	if size > maxSize {
		return "", ci.Errorf(ci.Invalid, "cannot put %s: it has %d bytes, the limit is %d; put it in parts", s.at(key), size, int64(maxSize))
	}
	if size >= 0 && size <= partSize {
		return s.putWhole(ctx, key, r, size, opt)
	}
	data := &sized{r: r, left: size, known: size >= 0}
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
		return "", ci.Errorf(ci.Invalid, "cannot put %s of %d bytes: %w", s.at(key), size, errSize)
	}
	if err != nil && data.err != nil {
		return "", ci.Errorf(ci.KindOf(data.err), "cannot put %s: cannot read the data to upload: %w", s.at(key), data.err)
	}
	if err != nil {
		return "", s.fail("put", key, err)
	}
	return aws.ToString(out.ETag), nil
}

// putWhole puts what goes in one request. The transfer manager would take several
// parts' worth of memory for each, however small.
func (s *S3) putWhole(ctx context.Context, key string, r io.Reader, size int64, opt PutOptions) (string, error) {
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
			return "", ci.Errorf(ci.KindOf(err), "cannot put %s: cannot read the data to upload: %w", s.at(key), err)
		}
		if int64(n) != size {
			return "", ci.Errorf(ci.Invalid, "cannot put %s of %d bytes: %w", s.at(key), size, errSize)
		}
		body = bytes.NewReader(data)
	}
	if int64(body.Len()) != size {
		return "", ci.Errorf(ci.Invalid, "cannot put %s of %d bytes: %w", s.at(key), size, errSize)
	}
	contentType := cmp.Or(opt.ContentType, "application/octet-stream")
	in := &s3.PutObjectInput{Bucket: &s.bucket, Key: &key, Body: io.NewSectionReader(body, body.Size()-size, size), ContentLength: &size, ContentType: &contentType}
	if opt.IfNoneMatch {
		in.IfNoneMatch = aws.String("*")
	}
	out, err := parts{s.client}.PutObject(ctx, in)
	if err != nil {
		return "", s.fail("put", key, err)
	}
	return aws.ToString(out.ETag), nil
}

// sized fails a read before the end of a body that turns out longer or shorter
// than announced, so that no such object comes into being.
type sized struct {
	r     io.Reader
	left  int64
	known bool
	err   error // of r, kept so that it is not taken for the store's
}

func (s *sized) Read(p []byte) (int, error) {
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
