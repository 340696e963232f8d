// Package jobartifact is the index of the artifacts that the GitHub Actions jobs of a run have
// uploaded. A coordinator stores each file among its attempt's artifacts and adds an entry here.
// Other jobs find it through the index, and the agent adds it to the attempt's manifest.
package jobartifact

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"path"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

const (
	// indexDir lies below the run, at a depth where the bucket policy of agents allows listing.
	// No step ID contains a tilde.
	indexDir  = "/~uploads/index/"
	maxRecord = 16 << 10
	readers   = 16
	// MaxName leaves room for ".zip" in stores that keep objects as files.
	MaxName = 200
)

// Bucket is the part of objectstore.Bucket that holds an index.
type Bucket interface {
	Put(ctx context.Context, key string, r io.Reader, size int64, opt objectstore.PutOptions) (etag string, err error)
	Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, error)
	List(ctx context.Context, prefix, after string) ([]objectstore.Object, error)
}

// Record describes an artifact.
type Record struct {
	Name        string               `json:"name"`
	ContentType string               `json:"content_type"`
	Created     time.Time            `json:"created"`
	File        logpath.ManifestFile `json:"file"`
}

// Entry is what the key of a record says: ID.NUMBER-FENCE.HASH.
type Entry struct {
	Key string
	// ID is greater for a later artifact.
	ID int64
	// Attempt is the last element of the attempt's path, which is unique in the cluster.
	Attempt string
	// NameHash is equal for artifacts of the same name.
	NameHash string
}

// Named reports whether the artifact has a name.
func (e Entry) Named(name string) bool { return e.NameHash == hashName(name) }

// AttemptOf returns the Entry.Attempt of an attempt's artifacts.
func AttemptOf(at logpath.Path) string { return path.Base(at.Prefix()) }

func hashName(name string) string { return fmt.Sprintf("%.16x", sha256.Sum256([]byte(name))) }

func prefix(at logpath.Path) string { return path.Dir(path.Dir(at.Prefix())) + indexDir }

// CheckName applies GitHub's rules for the name of an artifact. A valid name is one element of a path.
func CheckName(name string) error {
	forbidden := func(r rune) bool { return r < ' ' || r == 0x7f || strings.ContainsRune(`":<>|*?\/`, r) }
	if name == "" || name == "." || name == ".." || len(name) > MaxName || strings.ContainsFunc(name, forbidden) {
		return ci.Errorf(ci.Invalid, `%q is not the name of an artifact: a name has 1 to %d bytes, and none of " : < > | * ? \ /`,
			ci.Cut(name, MaxName), MaxName)
	}
	return nil
}

// Add enters an artifact of an attempt.
func Add(ctx context.Context, b Bucket, at logpath.Path, id int64, r Record) error {
	data, err := json.Marshal(r)
	if err != nil {
		return err
	}
	key := fmt.Sprintf("%s%016d.%s.%s", prefix(at), id, AttemptOf(at), hashName(r.Name))
	_, err = b.Put(ctx, key, strings.NewReader(string(data)), int64(len(data)), objectstore.PutOptions{ContentType: "application/json"})
	return err
}

// List returns the entries of the run that an attempt belongs to, oldest first.
func List(ctx context.Context, b Bucket, at logpath.Path) (entries []Entry, _ error) {
	for after := ""; ; {
		page, err := b.List(ctx, prefix(at), after)
		if err != nil {
			return nil, err
		}
		for _, o := range page {
			after = o.Key
			parts := strings.Split(path.Base(o.Key), ".")
			if id, err := strconv.ParseInt(parts[0], 10, 64); err == nil && len(parts) == 3 {
				entries = append(entries, Entry{Key: o.Key, ID: id, Attempt: parts[1], NameHash: parts[2]})
			}
		}
		if len(page) < objectstore.ListPage {
			return entries, nil
		}
	}
}

// Read returns the record of each entry. It is nil if the entry has been deleted or is damaged.
func Read(ctx context.Context, b Bucket, entries []Entry) ([]*Record, error) {
	records := make([]*Record, len(entries))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(readers)
	for i, e := range entries {
		g.Go(func() error {
			body, err := b.Get(ctx, e.Key, 0, maxRecord)
			if ci.KindOf(err) == ci.NotFound {
				return nil
			} else if err != nil {
				return err
			}
			defer body.Close()
			data, err := io.ReadAll(body)
			if err != nil {
				return ci.Errorf(ci.Unavailable, "cannot read %s: %w", e.Key, err)
			}
			// Agents can write here, and some stores resolve ".." in a key.
			var r Record
			if json.Unmarshal(data, &r) == nil && CheckName(r.Name) == nil && (r.File.Path == r.Name || r.File.Path == r.Name+".zip") {
				records[i] = &r
			}
			return nil
		})
	}
	return records, g.Wait()
}
