package registry

import (
	"context"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

// A push announces the digests that it needs and then looks for a sweep of them. A sweep announces
// the digests that it deletes and then looks for a push. At least one of the two sees the other.

const (
	// claimTimeout bounds the work under a claim. It is well below gracePeriod, after which a claim is ignored.
	claimTimeout = 5 * time.Minute
	// sweepTimeout bounds the work under a sweep, and sweepExpiry is when pushes stop waiting for it.
	// The difference covers clock skew and deletions in flight.
	sweepTimeout = 2 * time.Minute
	sweepExpiry  = 4 * time.Minute
	sweepPoll    = 100 * time.Millisecond
	// markInterval is the resolution of a mark's time.
	markInterval = 10 * time.Minute
)

// mark is an empty object whose key says that a holder needed a digest at some time. A later
// mark has another key, so deleting an expired one cannot race with its renewal.
type mark struct {
	key    string
	digest digest.Digest
	holder string
	at     time.Time // rounded up
}

func (p repository) markKey(dir string, d digest.Digest) string {
	at := time.Now().Truncate(markInterval).Add(markInterval)
	return dir + digestKey(d) + "_" + p.caller.holder() + "_" + strconv.FormatInt(at.Unix(), 10)
}

func (s space) marks(ctx context.Context, dir string) (marks []mark, err error) {
	objects, err := s.list(ctx, dir)
	for _, o := range objects {
		d, rest, _ := strings.Cut(path.Base(o.Key), "_")
		cut := strings.LastIndexByte(rest, '_')
		if seconds, err := strconv.ParseInt(rest[cut+1:], 10, 64); err == nil && cut > 0 {
			marks = append(marks, mark{o.Key, digestOf(d), rest[:cut], time.Unix(seconds, 0)})
		}
	}
	return marks, err
}

// useBlob keeps a blob for the manifest that the caller is about to push.
func (p repository) useBlob(ctx context.Context, d digest.Digest) error {
	if err := p.write(ctx, p.markKey(dirUses, d), nil); err != nil {
		return err
	}
	return p.awaitSweeps(ctx, d)
}

// releaseBlobs ends the caller's uses of blobs that a manifest now keeps.
func (p repository) releaseBlobs(ctx context.Context, digests []digest.Digest) {
	uses, _ := p.marks(ctx, dirUses) // after an error, they expire instead
	var keys []string
	holder := p.caller.holder()
	for _, use := range uses {
		if use.holder == holder && slices.Contains(digests, use.digest) {
			keys = append(keys, use.key)
		}
	}
	p.discard(ctx, keys...)
}

// pin starts the retention period of a manifest again.
func (p repository) pin(ctx context.Context, d digest.Digest) error {
	key := p.markKey(dirPins, d)
	if err := p.write(ctx, key, nil); err != nil {
		return err
	}
	if err := p.awaitSweeps(ctx, d); err != nil {
		return err
	}
	p.pinned.Put(p.prefix+key, struct{}{}, cacheEntryBytes+len(p.prefix)+len(key))
	return nil
}

func (p repository) isPinned(d digest.Digest) bool {
	_, pinned := p.pinned.Get(p.prefix + p.markKey(dirPins, d))
	return pinned
}

// announcement is the content of a claim or a sweep.
type announcement struct {
	Digests []digest.Digest
	At      time.Time
}

func (s space) announce(ctx context.Context, dir string, digests []digest.Digest) (withdraw func(), err error) {
	key := dir + id.New()
	withdraw = func() { s.discard(ctx, key) }
	if err := s.writeJSON(ctx, key, announcement{digests, time.Now()}); err != nil {
		withdraw()
		return nil, err
	}
	return withdraw, nil
}

// claim keeps whatever exists of the digests when it returns, until release.
func (s space) claim(ctx context.Context, digests []digest.Digest) (release func(), err error) {
	if release, err = s.announce(ctx, dirClaims, digests); err != nil {
		return nil, err
	}
	if err := s.awaitSweeps(ctx, digests...); err != nil {
		release()
		return nil, err
	}
	return release, nil
}

// sweep runs remove while pushes of the digests wait. Remove must read the inventory again.
func (s space) sweep(ctx context.Context, digests []digest.Digest, remove func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, sweepTimeout)
	defer cancel()
	withdraw, err := s.announce(ctx, dirSweeps, digests)
	if err != nil {
		return err
	}
	defer withdraw()
	defer s.account(s).invalidate()
	// A deletion that the caller cancels could reach the bucket after the withdrawal.
	deadline, _ := ctx.Deadline()
	ctx, cancel = context.WithDeadline(context.WithoutCancel(ctx), deadline)
	defer cancel()
	return remove(ctx)
}

// awaitSweeps waits for the sweeps that have started and include one of the digests.
func (s space) awaitSweeps(ctx context.Context, digests ...digest.Digest) error {
	objects, err := s.list(ctx, dirSweeps)
	if err != nil {
		return err
	}
	needed := setOf(digests)
	for _, o := range objects {
		delays := retry.Backoff{Initial: sweepPoll, Max: 20 * sweepPoll}
		for {
			var a announcement
			if err := s.readJSON(ctx, o.Key, &a); err != nil && !notFound(err) {
				return err
			}
			if time.Since(a.At) > sweepExpiry || !slices.ContainsFunc(a.Digests, func(d digest.Digest) bool { return needed[d] }) {
				break
			}
			if !retry.Pause(ctx, delays.Next()) {
				return ci.Errorf(ci.Unavailable, "the push was waiting for garbage collection; try again: %w", ctx.Err())
			}
		}
	}
	return nil
}

func setOf(digests []digest.Digest) map[digest.Digest]bool {
	set := make(map[digest.Digest]bool, len(digests))
	for _, d := range digests {
		set[d] = true
	}
	return set
}
