package cache

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"path"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/objectstore"
)

const maxHandoff = 4 << 10

// handoff names the archive that a run's steps have left for its later steps. It lets a warm host ignore the
// uploads of other runs. It only selects between the host's copy and a signed archive, so it needs no signature.
// Its field names are a stored format.
type handoff struct {
	Step string
	ETag string
	Base string // the ETag of the archive from which the step started
	// Changes has the changeID of the run's steps whose writes the archive is known to have.
	Changes []string `json:",omitempty"`
}

func (r *remote) handoffName(object string) string {
	return r.handoffs + r.digest("handoff", string(r.run)+" "+path.Base(object))
}

// readHandoff returns the zero value if the run has left none for an archive.
func (r *remote) readHandoff(ctx context.Context, object string) (handoff, error) {
	var h handoff
	if !r.dependent {
		return h, nil
	}
	ctx, cancel := context.WithTimeout(ctx, warmTimeout)
	defer cancel()
	body, err := r.bucket.Get(ctx, r.handoffName(object), 0, -1)
	if isMissing(err) {
		return h, nil
	}
	if err != nil {
		return h, err
	}
	defer body.Close()
	err = json.NewDecoder(io.LimitReader(body, maxHandoff)).Decode(&h)
	return h, err
}

// writeHandoff replaces the handoff of another step only if this one has changed the cache.
func (r *remote) writeHandoff(ctx context.Context, rec record, etag string, changed bool) error {
	if r.run == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, saveTimeout(changed))
	defer cancel()
	h := handoff{Step: r.step, ETag: etag, Base: rec.ETag}
	for _, c := range rec.Changes {
		if c.Run == r.run {
			h.Changes = append(h.Changes, r.changeID(c.Step))
		}
	}
	data, _ := json.Marshal(h) // plain data
	_, err := r.bucket.Put(ctx, r.handoffName(r.object()), bytes.NewReader(data), int64(len(data)), objectstore.PutOptions{IfNoneMatch: !changed})
	if !changed && ci.KindOf(err) == ci.Conflict {
		return nil
	}
	return err
}
