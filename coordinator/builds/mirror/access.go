package mirror

import (
	"context"
	"slices"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

const (
	// proofLife is how long after the origin's last confirmation an object is served during an outage.
	proofLife = 7 * 24 * time.Hour
	// rewriteAfter is how old the time of a proof or of a use must be before it is written again.
	rewriteAfter = time.Minute
	// maxWitnesses is how many other manifests are requested to tell a deletion from a repository that has become private.
	maxWitnesses = 8
)

// proof records that the origin has offered an object to an anonymous client.
type proof struct {
	descriptor
	Checked time.Time
	// Of is empty in the proofs of version 0.5.0.
	Of object
	// Previous is the last earlier image of a tag that was stored completely.
	Previous *proof `json:",omitempty"`
}

// grant allows one response.
type grant struct {
	proof
	// outage is why the origin has not confirmed the proof, or nil.
	outage error
	// superseded is set if the tag has since moved to an image that is not stored.
	superseded bool
	// renewed is set if this request has written the proof.
	renewed bool
}

// authorize is the only place that decides whether the mirror serves an object. The origin must offer that object,
// in that repository, to an anonymous client. Only during an outage does its last answer count.
func (m *Mirror) authorize(ctx context.Context, from source, of object) (grant, error) {
	asked := m.now()
	current, checkErr := m.confirm(ctx, from, of)
	if ctx.Err() != nil && isOutage(checkErr) {
		return grant{}, ctx.Err()
	}
	// What the origin has said must be recorded even if the client disconnects.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recordTimeout)
	defer cancel()
	last, err := readRecord[proof](ctx, m.cfg.Bucket, m.proofKey(from.endpoint, of))
	if err != nil {
		return grant{}, err
	}
	age := m.now().Sub(last.Checked)
	switch {
	case checkErr == nil && last.descriptor == current && age < rewriteAfter:
		return grant{proof: last}, nil
	case checkErr == nil && last.Checked.After(asked) && age >= 0:
		return grant{proof: last}, nil // a later request has overtaken this one
	case checkErr == nil:
		return m.grantConfirmed(ctx, from, proof{descriptor: current, Checked: asked, Of: of}, last)
	case isOutage(checkErr):
		m.report(ctx, from, checkErr)
		if age >= proofLife {
			return grant{}, ci.Errorf(ci.Unavailable, "%w", checkErr)
		}
		if last.descriptor == current { // the cluster's login has seen that the tag has not moved
			return grant{proof: last}, nil
		}
		if last.Previous != nil && !m.holdsImage(ctx, from.content(of, last.descriptor)) {
			return grant{proof: *last.Previous, outage: checkErr, superseded: true}, nil
		}
		return grant{proof: last, outage: checkErr}, nil
	case isDenial(checkErr):
		m.discard(ctx, m.proofDir(from.endpoint, of.Repository))
	case last.Digest != "":
		// The repository may have become private, which some registries report as 404.
		err = m.cfg.Bucket.Delete(ctx, m.proofKey(from.endpoint, of))
		if err != nil || !m.stillPublic(ctx, from, of.Repository) {
			m.discard(ctx, m.proofDir(from.endpoint, of.Repository))
		}
	}
	return grant{}, ci.Errorf(ci.NotFound, "%s", summary(of.Registry, checkErr))
}

// grantConfirmed replaces the last proof of an object. Only a later outage needs the proof, so a failure stops no pull, unless
// the tag has moved: hosts rely on the mirror to know the newest image that it has given them.
func (m *Mirror) grantConfirmed(ctx context.Context, from source, fresh, last proof) (grant, error) {
	moved := last.Digest != "" && last.Digest != fresh.Digest
	fresh.Previous = last.Previous
	if moved && m.holdsImage(ctx, from.content(fresh.Of, last.descriptor)) {
		fresh.Previous = &proof{descriptor: last.descriptor, Checked: last.Checked, Of: fresh.Of}
	}
	err := m.saveProof(ctx, from, fresh)
	if err != nil && moved {
		return grant{}, err
	}
	if err != nil {
		m.cfg.Log.WarnContext(ctx, "cannot record that a mirrored image is public", "repository", fresh.Of.Repository, "error", err)
	}
	return grant{proof: fresh, renewed: true}, nil
}

// saveProof records a tag's proof for its digest too.
func (m *Mirror) saveProof(ctx context.Context, from source, p proof) error {
	err := m.writeRecord(ctx, m.proofKey(from.endpoint, p.Of), p)
	if err != nil || !p.Of.byTag() {
		return err
	}
	p.Of.Version = p.Digest
	p.Previous = nil
	return m.writeRecord(ctx, m.proofKey(from.endpoint, p.Of), p)
}

// stillPublic reports whether the origin offers one of a repository's known manifests to an anonymous client.
func (m *Mirror) stillPublic(ctx context.Context, from source, repository string) bool {
	records, _ := m.cfg.Bucket.List(ctx, m.proofDir(from.endpoint, repository), "") // without them, it counts as private
	slices.SortFunc(records, func(a, b objectstore.Object) int { return b.ModTime.Compare(a.ModTime) })
	asked := 0
	for _, record := range records {
		p, err := readRecord[proof](ctx, m.cfg.Bucket, record.Key)
		if err != nil || asked == maxWitnesses {
			return false
		}
		if p.Of.Kind != manifests {
			continue
		}
		asked++
		_, err = from.check(ctx, p.Of, authn.Anonymous)
		if err == nil {
			return true
		}
	}
	return false
}
