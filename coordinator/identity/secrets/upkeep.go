package secrets

import (
	"context"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	syncInterval  = 10 * time.Second
	pruneInterval = time.Minute
)

// SyncKeys runs on every coordinator. It fetches the wrapping keys that the
// state uses and the local file lacks, so that a new member holds them before
// the members that it replaces are removed.
func (v *Vault) SyncKeys(ctx context.Context) error {
	w := v.cfg.Store.Watch()
	defer w.Close()
	retry := time.NewTicker(syncInterval)
	defer retry.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-retry.C:
		case <-w.C():
			if c := w.Changed(); !c.All && !slices.Contains(c.Tables, state.DataKeysTable) {
				continue
			}
		}
		for _, id := range v.MissingKeys() {
			if _, err := v.keyring.get(ctx, id); err != nil && ctx.Err() == nil {
				v.cfg.Log.DebugContext(ctx, "a wrapping key is missing", "error", err) // `cluster status` warns
			}
		}
	}
}

// MissingKeys returns the IDs of the wrapping keys that the state uses and this
// coordinator does not have.
func (v *Vault) MissingKeys() (missing []string) {
	checked := map[string]bool{}
	for _, row := range v.cfg.Store.View().DataKeys() {
		if checked[row.WrappedBy] {
			continue
		}
		checked[row.WrappedBy] = true
		if key, _ := v.keyring.file.get(row.WrappedBy); key == nil { // an unreadable file has no keys
			missing = append(missing, row.WrappedBy)
		}
	}
	return missing
}

// Prune runs on the leader. It deletes the replaced and removed versions of
// secrets that no attempt needs any more.
func (v *Vault) Prune(ctx context.Context) error {
	return lifecycle.Every(ctx, pruneInterval, func() {
		if len(v.cfg.Store.View().UnusedSecrets(v.cfg.Now())) == 0 {
			return
		}
		if err := v.propose(ctx, ci.System, &state.PruneSecrets{}); err != nil && ctx.Err() == nil {
			v.cfg.Log.WarnContext(ctx, "cannot delete old versions of secrets", "error", err)
		}
	})
}
