package cache

import (
	"bytes"
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"path"
	"strings"
	"time"

	"filippo.io/age"

	"github.com/slipway-ci/slipway/agent/runs/preparation"
	"github.com/slipway-ci/slipway/agent/runs/readahead"
	"github.com/slipway-ci/slipway/agent/runs/versionstore"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/caches"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

const (
	// maxRemote limits the uncompressed size of a version in the bucket.
	maxRemote = 20 << 30
	rangeSize = 4 << 20
	// lookupTimeout and stallTimeout keep an unavailable bucket from holding up a step.
	lookupTimeout = 15 * time.Second
	stallTimeout  = 2 * time.Minute
	// partTimeout replaces stallTimeout for each of the three tries to download a range.
	partTimeout = stallTimeout / 3
	// warmTimeout replaces lookupTimeout for a step that has a version, and nothing new to upload.
	warmTimeout = 3 * time.Second
)

// remote reads and writes one key's objects in the bucket. Below t/<tenant>/cache/, its archive is
//
//	<trust>-<HMAC of the scope>-<escaped key>__<HMAC of the key>[-<generation>].tar.zst
//
// A transfer is in transfers/<run>/, and has an HMAC of the run and the version in place of the second one.
//
// Names, signatures and encryption keys derive from the seed, which differs for each tenant and trust
// level. Bucket credentials alone are therefore not enough to forge a cache, or to read a transfer.
type remote struct {
	caches.Access
	bucket     objectstore.Bucket
	scope, key string
	generation int64
}

func (m *Manager) remoteOf(access caches.Access, rec record) remote {
	return remote{Access: access, bucket: m.cfg.Bucket, scope: rec.Scope, key: rec.Key, generation: rec.Generation}
}

func (r remote) mac(purpose, text string) hash.Hash {
	mac := hmac.New(sha256.New, r.Seed)
	fmt.Fprintf(mac, "remote %s %d:%s", purpose, len(text), text)
	return mac
}

func (r remote) digest(purpose, text string) string {
	return hex.EncodeToString(r.mac(purpose, text).Sum(nil)[:12])
}

// signer binds an object to its name, so that it is invalid under another key or scope.
func (r remote) signer(object string) hash.Hash { return r.mac("archive", path.Base(object)) }

// passphrase encrypts a transfer. It is a random key, so it needs no stretching.
func (r remote) passphrase(object string) string {
	return hex.EncodeToString(r.mac("encryption", path.Base(object)).Sum(nil))
}

func (r remote) scopeID() string { return r.digest("scope", r.scope) }
func (r remote) name() string    { return r.digest("name", r.scopeID()+r.key) }
func (r remote) dir() string     { return logpath.Caches(r.Root, r.Tenant) }
func (r remote) prefix() string  { return r.Trust.String() + "-" + r.scopeID() + "-" }
func (r remote) archive() string { return r.dir() + r.baseName(r.digest("key", r.key)) }

// transfer takes the base of a delta, or "".
func (r remote) transfer(version, base string) string {
	return r.dir() + caches.TransfersOf(r.Run) + r.baseName(r.digest("transfer", string(r.Run)+" "+version+" "+base))
}

func (r remote) baseName(digest string) string {
	key := escapeKey(r.key)
	return r.prefix() + key[:min(len(key), caches.MaxKeyInName)] + "__" + digest + caches.GenerationSuffix(r.generation) + ".tar.zst"
}

// escapeKey preserves prefixes, so that a listing finds the matches of a restore prefix.
func escapeKey(key string) string {
	var b strings.Builder
	for _, c := range []byte(key) {
		if c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '-' || c == '.' {
			b.WriteByte(c)
		} else {
			fmt.Fprintf(&b, "_%02x", c)
		}
	}
	return b.String()
}

// match is an archive, with the index of the restore prefix that has found it. Its Key is empty if there is none.
type match struct {
	objectstore.Object
	prefix int
}

// ownKey is the prefix of the key's own archive.
const ownKey = -1

// find returns the archive of the key, else the newest match of the first restore prefix that has one.
func (r remote) find(ctx context.Context, spec ci.CacheSpec, removals []ci.CacheRemoval, now time.Time) (best match, err error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	own := r.archive()
	removals = reaching(removals, r.scope)
	usable := func(o objectstore.Object) bool {
		parsed, ok := caches.ParseObject(o.Key)
		removed := ok && o.Key != own && parsed.Outdated(removals)
		return !removed && !expired(o, spec, now)
	}
	best.prefix = ownKey
	best.Object, err = r.newest(ctx, own, usable)
	for i, prefix := range spec.Restore {
		prefix = escapeKey(prefix)
		if err == nil && best.Key == "" && len(prefix) <= caches.MaxKeyInName {
			best.prefix = i
			best.Object, err = r.newest(ctx, r.dir()+r.prefix()+prefix, usable)
		}
	}
	return best, err
}

func (r remote) newest(ctx context.Context, prefix string, usable func(objectstore.Object) bool) (best objectstore.Object, _ error) {
	after := ""
	for {
		page, err := r.bucket.List(ctx, prefix, after)
		for _, o := range page {
			after = o.Key
			if o.ModTime.After(best.ModTime) && usable(o) {
				best = o
			}
		}
		if err != nil || len(page) < objectstore.ListPage {
			return best, err
		}
	}
}

func expired(o objectstore.Object, spec ci.CacheSpec, now time.Time) bool {
	return spec.TTL > 0 && now.Sub(o.ModTime) > spec.TTL
}

// stat returns an object with an empty Key if there is none.
func (r remote) stat(ctx context.Context, object string, timeout time.Duration) (objectstore.Object, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	o, err := r.bucket.Stat(ctx, object)
	if isMissing(err) {
		return objectstore.Object{}, nil
	}
	return o, err
}

// isMissing includes 403, which S3 can answer for a missing key when the caller may not list the entire bucket.
// If access is really denied, the upload reports it.
func isMissing(err error) bool {
	kind := ci.KindOf(err)
	return kind == ci.NotFound || kind == ci.Forbidden
}

func isUnavailable(err error) bool { return ci.KindOf(err) == ci.Unavailable }

// download imports an object into a store.
func (r remote) download(ctx context.Context, object objectstore.Object, store versionstore.Store, archive versionstore.Archive) (version, error) {
	var sizes []int64
	for left := object.Size; left > 0; left -= rangeSize {
		sizes = append(sizes, min(left, rangeSize))
	}
	open := func(ctx context.Context, part int) (io.ReadCloser, error) {
		return r.bucket.Get(ctx, object.Key, int64(part)*rangeSize, sizes[part])
	}
	body := readahead.Pipe(ctx, func(ctx context.Context, w io.Writer) error {
		n, err := readahead.Parts{Sizes: sizes, Open: open, Stall: partTimeout}.Copy(ctx, w)
		preparation.Downloaded(ctx, n)
		return err
	})
	defer body.Close()
	var err error
	archive.Body, err = r.decrypt(body, object.Key)
	if err != nil {
		return version{}, err
	}
	imported, origin, err := store.Import(ctx, archive)
	return version{Version: imported, Origin: cmp.Or(origin, releasedOrigin)}, err
}

func (r remote) decrypt(body io.Reader, object string) (io.Reader, error) {
	if caches.RunOfTransfer(object) == "" {
		return body, nil
	}
	identity, err := age.NewScryptIdentity(r.passphrase(object))
	if err != nil {
		return nil, err
	}
	identity.SetMaxWorkFactor(1)
	return age.Decrypt(body, identity)
}

// encode writes the body of an object.
func (r remote) encode(ctx context.Context, w io.Writer, object string, store versionstore.Store, what versionstore.Selection) error {
	if caches.RunOfTransfer(object) == "" {
		return store.Export(ctx, w, what, r.signer(object))
	}
	recipient, err := age.NewScryptRecipient(r.passphrase(object))
	if err != nil {
		return err
	}
	recipient.SetWorkFactor(1)
	encrypted, err := age.Encrypt(w, recipient)
	if err != nil {
		return err
	}
	err = store.Export(ctx, encrypted, what, r.signer(object))
	if err != nil {
		return err
	}
	return encrypted.Close()
}

// payload is a version to upload, and the base that makes it a delta, if any.
type payload struct {
	version
	base string
}

// upload writes a version to an object, and returns its ETag. If replaces is not nil, it is a result of stat,
// and the upload fails with errOtherArchive if another host has written the object since.
func (r remote) upload(ctx context.Context, object string, store versionstore.Store, v payload, replaces *objectstore.Object) (string, error) {
	err := v.CheckSize(maxRemote)
	if err != nil {
		return "", err
	}
	ctx, watch := watchStalls(ctx)
	defer watch.stop()
	var failure error
	body := readahead.Pipe(ctx, func(ctx context.Context, w io.Writer) error {
		err := r.encode(ctx, io.MultiWriter(w, watch), object, store, versionstore.Selection{ID: v.ID, Label: v.Origin, Base: v.base})
		if err == nil && replaces != nil {
			err = r.checkUnchanged(ctx, object, replaces.ETag)
		}
		if ctx.Err() == nil {
			failure = err
		}
		return err
	})
	createOnly := replaces != nil && replaces.Key == ""
	etag, err := r.bucket.Put(ctx, object, body, -1, objectstore.PutOptions{ContentType: "application/zstd", IfNoneMatch: createOnly})
	err = errors.Join(err, body.Close())
	if createOnly && ci.KindOf(err) == ci.Conflict {
		return "", errOtherArchive
	}
	repo := caches.Repo{ID: caches.RepoInScope(r.scope)}
	if err == nil && repo.ID != "" {
		label := repo.Label()
		_, err = r.bucket.Put(ctx, r.dir()+caches.LabelOf(object), bytes.NewReader(label), int64(len(label)), objectstore.PutOptions{})
	}
	if err != nil {
		return "", cmp.Or(context.Cause(ctx), failure, err)
	}
	return etag, nil
}

func (r remote) checkUnchanged(ctx context.Context, object, etag string) error {
	latest, err := r.stat(ctx, object, lookupTimeout)
	if err == nil && latest.ETag != etag {
		return errOtherArchive
	}
	return err
}

// stallWatch cancels a transfer when nothing is written to it for stallTimeout.
type stallWatch struct {
	timer  *time.Timer
	cancel context.CancelCauseFunc
}

func watchStalls(ctx context.Context) (context.Context, stallWatch) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(stallTimeout, func() { cancel(fmt.Errorf("the transfer made no progress for %s", stallTimeout)) })
	return ctx, stallWatch{timer, cancel}
}

func (w stallWatch) Write(p []byte) (int, error) {
	w.timer.Reset(stallTimeout)
	return len(p), nil
}

func (w stallWatch) stop() {
	w.timer.Stop()
	w.cancel(nil)
}
