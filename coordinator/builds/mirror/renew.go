package mirror

import (
	"context"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

// renewAfter is the age at which a proof is renewed without a request for its object.
const renewAfter = 24 * time.Hour

// renewProofs asks the origins whether the stored content is still public, and deletes the proofs that have expired.
// Hosts that have an image never ask for it, but a new host needs it in an outage.
func (m *Mirror) renewProofs(ctx context.Context) error {
	var due []objectstore.Object
	err := m.walk(ctx, m.cfg.Prefix+"proofs/", func(o objectstore.Object) {
		if m.now().Sub(o.ModTime) >= renewAfter {
			due = append(due, o)
		}
	})
	if err != nil {
		return err
	}
	// The oldest come first, in case the sweep runs out of time.
	slices.SortFunc(due, func(a, b objectstore.Object) int { return a.ModTime.Compare(b.ModTime) })
	for _, o := range due {
		err = m.renewProof(ctx, o.Key)
		if err != nil {
			return err
		}
	}
	return nil
}

func (m *Mirror) renewProof(ctx context.Context, key string) error {
	p, err := readRecord[proof](ctx, m.cfg.Bucket, key)
	if err != nil {
		return err
	}
	from, err := m.source(p.Of.Registry)
	mirrored := err == nil && m.proofKey(from.endpoint, p.Of) == key
	if mirrored && m.storedFor(ctx, from, &p) {
		_, err = m.authorize(ctx, from, p.Of)
		if err == nil {
			return nil
		}
	}
	if m.now().Sub(p.Checked) < proofLife {
		return nil
	}
	return m.cfg.Bucket.Delete(ctx, key)
}

// storedFor reports whether the bucket has content that a proof, which may be nil, leads to.
func (m *Mirror) storedFor(ctx context.Context, from source, p *proof) bool {
	if p == nil {
		return false
	}
	return m.stored(ctx, from.content(p.Of, p.descriptor)) || m.storedFor(ctx, from, p.Previous)
}
