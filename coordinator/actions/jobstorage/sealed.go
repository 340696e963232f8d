package jobstorage

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

const sealSize = sha256.Size

var errDamaged = errors.New("its content does not match its checksum")

// sealedStore ends each object with an HMAC of its key and content. As for native caches, bucket
// credentials are then not enough to forge an object or to move it to another trust level.
type sealedStore struct {
	bucket objectstore.Bucket
	seed   []byte
}

func (s sealedStore) mac(purpose, text string) hash.Hash {
	mac := hmac.New(sha256.New, s.seed)
	fmt.Fprintf(mac, "actions %s %d:%s", purpose, len(text), text)
	return mac
}

// digest names a text in a key.
func (s sealedStore) digest(purpose, text string) string {
	return hex.EncodeToString(s.mac(purpose, text).Sum(nil)[:12])
}

func (s sealedStore) put(ctx context.Context, key string, content io.Reader, size int64, opt objectstore.PutOptions) error {
	mac := s.mac("object", key)
	seal := &lazyReader{open: func() io.Reader { return bytes.NewReader(mac.Sum(nil)) }}
	_, err := s.bucket.Put(ctx, key, io.MultiReader(io.TeeReader(content, mac), seal), size+sealSize, opt)
	return err
}

// open returns the content of an object, without its seal.
func (s sealedStore) open(ctx context.Context, o objectstore.Object) (io.ReadCloser, error) {
	body, err := s.bucket.Get(ctx, o.Key, 0, -1)
	if err != nil {
		return nil, err
	}
	return &checkedReader{ReadCloser: body, left: o.Size - sealSize, hash: s.mac("object", o.Key), want: func() ([]byte, error) {
		return io.ReadAll(io.LimitReader(body, sealSize))
	}}, nil
}

// lazyReader calls open at the first read.
type lazyReader struct {
	open func() io.Reader
	r    io.Reader
}

// Read implements io.Reader.
func (l *lazyReader) Read(p []byte) (int, error) {
	if l.r == nil {
		l.r = l.open()
	}
	return l.r.Read(p)
}

// checkedReader withholds the last bytes of a content that does not have the wanted hash, so
// a reader that knows the size never receives all of it.
type checkedReader struct {
	io.ReadCloser
	left int64
	hash hash.Hash
	want func() ([]byte, error)
	end  error
}

// Read implements io.Reader.
func (c *checkedReader) Read(p []byte) (n int, err error) {
	if c.end != nil {
		return 0, c.end
	}
	if c.left > 0 {
		n, err = c.ReadCloser.Read(p[:min(int64(len(p)), c.left)])
		c.hash.Write(p[:n])
		c.left -= int64(n)
	}
	switch {
	case c.left > 0 && errors.Is(err, io.EOF):
		c.end = io.ErrUnexpectedEOF
	case c.left > 0:
		return n, err
	default:
		c.end = c.verify()
	}
	if !errors.Is(c.end, io.EOF) {
		return 0, c.end
	}
	return n, io.EOF
}

func (c *checkedReader) verify() error {
	switch want, err := c.want(); {
	case err != nil:
		return ci.Errorf(ci.Unavailable, "cannot read from the bucket: %w", err)
	case !hmac.Equal(want, c.hash.Sum(nil)):
		return errDamaged
	}
	return io.EOF
}
