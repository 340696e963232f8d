package mirror

import (
	"context"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// proofLife is how long after the origin's last confirmation an object is served during an outage.
	proofLife = 7 * 24 * time.Hour
	// rewriteAfter is how old the time of a proof or of a use must be before it is written again.
	rewriteAfter = time.Minute
)

// proof records that the origin has offered an object to an anonymous client.
type proof struct {
	descriptor
	Checked time.Time
}

// grant allows one response.
type grant struct {
	proof
	// outage is why the origin has not confirmed the proof, or nil.
	outage error
}

// authorize is the only place that decides whether the mirror serves an object. The origin must offer that object,
// in that repository, to an anonymous client. Only during an outage does its last answer count.
func (m *Mirror) authorize(ctx context.Context, from source, of object) (grant, error) {
	current, checkErr := from.check(ctx, of)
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
	case checkErr == nil:
		fresh := proof{descriptor: current, Checked: m.now()}
		m.saveProof(ctx, from, of, fresh)
		return grant{proof: fresh}, nil
	case isOutage(checkErr):
		m.report(ctx, from, checkErr)
		if age < proofLife {
			return grant{proof: last, outage: checkErr}, nil
		}
		return grant{}, ci.Errorf(ci.Unavailable, "%w", checkErr)
	}
	// The repository may have become private, which some registries report as 404.
	if isDenial(checkErr) || last.Digest != "" {
		m.discard(ctx, m.proofDir(from.endpoint, of.Repository))
	}
	return grant{}, ci.Errorf(ci.NotFound, "%s", summary(of.Registry, checkErr))
}

// saveProof records a tag's proof for its digest too. Only a later outage needs them, so a failure stops no pull.
func (m *Mirror) saveProof(ctx context.Context, from source, of object, p proof) {
	err := m.writeRecord(ctx, m.proofKey(from.endpoint, of), p)
	if err == nil && of.byTag() {
		of.Version = p.Digest
		err = m.writeRecord(ctx, m.proofKey(from.endpoint, of), p)
	}
	if err != nil {
		m.cfg.Log.WarnContext(ctx, "cannot record that a mirrored image is public", "repository", of.Repository, "error", err)
	}
}
