package backups

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/service"
)

// The catalog has a record of each complete backup, so that the bucket and the key file are enough to restore it.

const (
	// catalogDir cannot be the name of a tenant.
	catalogDir = "_catalog/"
	// importInterval is how often the leader looks for backups that the state lacks.
	importInterval = time.Minute
	maxRecord      = 1 << 20
)

// envelope is an object of the catalog, as JSON. It is a stored format, like record.
type envelope struct {
	Version int
	// Key has sealed Record, and is itself encrypted with a key of the key file.
	Key    ci.DataKey
	Record ci.Sealed
}

type record struct {
	Backup   service.Transfer
	Identity []byte
}

func recordPurpose(id string) string { return "record of backup " + id }

func (t *term) recordKey(id string) string { return t.Prefix + catalogDir + id }

func (t *term) writeRecord(ctx context.Context, v *state.View, backup *service.Transfer) error {
	identity, err := t.Vault.Open(ctx, backup.Tenant, service.BackupKeyPurpose(backup.ID), backup.Identity)
	if err != nil {
		return err
	}
	plain, err := json.Marshal(record{Backup: *backup, Identity: identity})
	if err != nil {
		return err
	}
	sealed, err := t.Vault.Seal(ctx, backup.Tenant, recordPurpose(backup.ID), plain)
	if err != nil {
		return err
	}
	data, err := json.Marshal(envelope{Version: 1, Key: *t.Store.View().DataKey(sealed.Key), Record: sealed})
	if err != nil {
		return err
	}
	if _, err := t.Bucket.Put(ctx, t.recordKey(backup.ID), bytes.NewReader(data), int64(len(data)), objectstore.PutOptions{}); err != nil {
		return err
	}
	return t.propose(ctx, &state.CatalogBackup{ID: backup.ID, WrappingKey: v.DataKey(backup.Identity.Key).WrappedBy})
}

// importRecord adds a backup to the state. found says whether the catalog has it, also if it cannot be read.
func (t *term) importRecord(ctx context.Context, id string) (found bool, err error) {
	body, err := t.Bucket.Get(ctx, t.recordKey(id), 0, -1)
	if ci.KindOf(err) == ci.NotFound {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer body.Close()
	var e envelope
	if err := json.NewDecoder(io.LimitReader(body, maxRecord)).Decode(&e); err != nil {
		return true, err
	}
	tenant := e.Key.Tenant
	if e.Version != 1 {
		return true, ci.Errorf(ci.Unsupported, "its record has the unknown version %d", e.Version)
	}
	if t.Store.View().Tenant(tenant) == nil {
		return true, ci.Errorf(ci.NotFound, "there is no tenant %q; create it to use the backup", tenant)
	}
	plain, err := t.Vault.OpenWith(ctx, &e.Key, tenant, recordPurpose(id), e.Record)
	if err != nil {
		return true, err
	}
	var r record
	if err := json.Unmarshal(plain, &r); err != nil {
		return true, err
	}
	r.Backup.Cataloged = e.Key.WrappedBy
	r.Backup.Identity, err = t.Vault.Seal(ctx, tenant, service.BackupKeyPurpose(id), r.Identity)
	if err != nil {
		return true, err
	}
	return true, t.propose(ctx, &state.ImportBackup{Backup: r.Backup})
}

// importAll adds the backups that are newer than a restored snapshot. A deleted backup does not return,
// because its record goes before its row. A cluster without environments may still be waiting for its snapshot.
func (t *term) importAll(ctx context.Context) (reconcile.Result, error) {
	if len(t.Store.View().Environments()) == 0 {
		return reconcile.Done, nil
	}
	err := t.list(ctx, t.recordKey(""), func(page []objectstore.Object) error {
		for _, o := range page {
			id := strings.TrimPrefix(o.Key, t.recordKey(""))
			if state.DataOf(t.Store.View()).Transfer(id) != nil {
				continue
			}
			_, err := t.importRecord(ctx, id)
			if err != nil && ctx.Err() == nil && !t.unreadable[id] {
				t.unreadable[id] = true
				t.Log.WarnContext(ctx, "cannot import a backup from the bucket", "backup", id, "error", err)
			}
		}
		return nil
	})
	return reconcile.After(importInterval), err
}
