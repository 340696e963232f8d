// Package objectstore provides the bucket that stores all large data: logs, artifacts, status objects and finished
// runs. It is the only package that uses an S3 client library.
package objectstore

import (
	"context"
	"io"
	"time"
)

// ListPage is the number of objects in a full page of List: a shorter page is
// the last one.
const ListPage = 1000

// PutOptions are the options of Put.
type PutOptions struct {
	// IfNoneMatch writes only if no object has the key; otherwise Put returns ci.Conflict. The caller's own write can
	// cause the conflict if its response was lost, so read the object to find out. Garage ignores the condition.
	IfNoneMatch bool
	// ContentType is the MIME type; empty means application/octet-stream.
	ContentType string
}

// Object is the metadata of an object.
type Object struct {
	Key     string
	Size    int64 // bytes
	ETag    string
	ModTime time.Time
}

// Bucket stores objects under keys, to which it adds no prefix. Every error is a ci.Error that names the bucket and
// the key. Its kind is NotFound, Conflict, Forbidden, Invalid or Unavailable. Unavailable means no response or a
// server error, and can be retried.
type Bucket interface {
	// Put atomically writes an object of size bytes, or of unknown size for -1. It returns ci.Invalid if the reader
	// has another length, or more than 78 GiB.
	Put(ctx context.Context, key string, r io.Reader, size int64, opt PutOptions) (etag string, err error)
	// Get reads n bytes from off, or to the end if n < 0. It truncates a range that extends past the end, and returns
	// no bytes for one that starts there.
	Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, error)
	// Stat describes one object.
	Stat(ctx context.Context, key string) (Object, error)
	// List returns up to ListPage objects whose keys have the prefix and sort after the key after, in byte order.
	// SeaweedFS sorts each directory separately, so a caller that needs the order must list a single directory.
	List(ctx context.Context, prefix, after string) ([]Object, error)
	// Delete removes objects. A missing object is not an error.
	Delete(ctx context.Context, keys ...string) error
	// URL returns a presigned URL that allows a GET of the object for ttl.
	URL(ctx context.Context, key string, ttl time.Duration) (string, error)
	// PutURL returns a presigned URL that allows a PUT of the object for ttl.
	PutURL(ctx context.Context, key string, ttl time.Duration) (string, error)
}
