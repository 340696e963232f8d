// Package secrets encrypts what the replicated state must not hold in plaintext,
// and releases values to the attempts that may have them.
//
// A value is encrypted with its tenant's data key. Data keys are stored in the
// state, encrypted with a wrapping key. Wrapping keys are in a file on each
// coordinator and never enter the Raft log or a snapshot.
package secrets

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"log/slog"
	"net/http"
	"slices"
	"sync"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
)

// keySize selects AES-256.
const keySize = 32

// rewrapBatch is the number of data keys in one command of a rotation.
const rewrapBatch = 200

// Store is the replicated state as this package reads it.
type Store interface {
	View() *state.View
	Watch() *state.Watcher
}

// Config is what a Vault needs.
type Config struct {
	Store    Store
	Proposer state.Proposer
	Now      func() ci.ClusterTime
	// KeyFile holds the wrapping keys. It is created with the first one.
	KeyFile string
	// Peers returns the node IDs of the other coordinators, which Transport
	// reaches as https://ID.
	Peers     func() []string
	Transport http.RoundTripper
	Log       *slog.Logger
	// RegistryRoles is needed for registry credentials that name a role.
	RegistryRoles RegistryRoles
}

// Vault encrypts and decrypts values on any coordinator.
type Vault struct {
	cfg     Config
	keyring *keyring
	// creating serializes the creation and rotation of keys on this coordinator.
	creating sync.Mutex
}

// NewVault returns a Vault. It touches no file until a key is needed.
func NewVault(cfg Config) *Vault {
	return &Vault{cfg: cfg, keyring: &keyring{
		file: keyFile{path: cfg.KeyFile}, interim: keyFile{path: cfg.KeyFile + ".interim"},
		peers: cfg.Peers, transport: cfg.Transport, log: cfg.Log,
	}}
}

// Seal encrypts a value of a tenant, or of the cluster if tenant is empty. The
// value opens only with the same tenant and purpose, so it cannot be moved to
// another row. The first call for a tenant commits a data key.
func (v *Vault) Seal(ctx context.Context, tenant ci.TenantID, purpose string, plaintext []byte) (ci.Sealed, error) {
	keyID, key, err := v.activeDataKey(ctx, tenant)
	if err != nil {
		return ci.Sealed{}, err
	}
	return ci.Sealed{Key: keyID, Data: newAEAD(key).Seal(nil, nil, plaintext, binding(tenant, purpose))}, nil
}

// Open decrypts what Seal returned. The error is ci.Unavailable when no
// reachable coordinator has the wrapping key.
func (v *Vault) Open(ctx context.Context, tenant ci.TenantID, purpose string, s ci.Sealed) ([]byte, error) {
	row := v.cfg.Store.View().DataKey(s.Key)
	if row == nil {
		return nil, ci.Errorf(ci.NotFound, "cannot decrypt %s: its data key %s is not in this cluster's state", purpose, s.Key)
	}
	return v.OpenWith(ctx, row, tenant, purpose, s)
}

// OpenWith is Open with a data key that need not be in the state.
func (v *Vault) OpenWith(ctx context.Context, row *ci.DataKey, tenant ci.TenantID, purpose string, s ci.Sealed) ([]byte, error) {
	key, err := v.unwrap(ctx, row)
	if err != nil {
		return nil, ci.Errorf(ci.KindOf(err), "cannot decrypt %s: %w", purpose, err)
	}
	plaintext, err := newAEAD(key).Open(nil, nil, s.Data, binding(tenant, purpose))
	if err != nil {
		return nil, ci.Errorf(ci.Internal, "cannot decrypt %s: %w", purpose, err)
	}
	return plaintext, nil
}

// activeDataKey returns the tenant's data key for new values. It creates one if
// there is none that can be unwrapped, so that secrets can be set again after
// the wrapping key was lost.
func (v *Vault) activeDataKey(ctx context.Context, tenant ci.TenantID) (keyID string, key []byte, err error) {
	v.creating.Lock()
	defer v.creating.Unlock()
	rows := v.cfg.Store.View().DataKeys()
	slices.Reverse(rows) // newest first
	for _, row := range rows {
		if row.Tenant == tenant && !row.Retired {
			if key, err := v.unwrap(ctx, row); err == nil {
				return row.ID, key, nil
			}
			break
		}
	}
	var wrapping []byte
	if len(rows) > 0 {
		wrapping, _ = v.keyring.get(ctx, rows[0].WrappedBy) // replaced below if it is lost
	}
	if wrapping == nil {
		if wrapping, err = v.newWrappingKey(ctx); err != nil {
			return "", nil, err
		}
	}
	key = randomKey()
	row := wrap(ci.DataKey{ID: id.New(), Tenant: tenant}, key, wrapping)
	return row.ID, key, v.propose(ctx, ci.System, &state.PutDataKeys{Keys: []ci.DataKey{row}})
}

func (v *Vault) newWrappingKey(ctx context.Context) ([]byte, error) {
	key, err := v.keyring.create(ctx)
	if err != nil || len(v.MissingKeys()) == 0 {
		return key, err
	}
	return key, v.keyring.interim.add(key)
}

// Rotate creates a wrapping key, rewraps the data keys with it and retires
// them, so that new values use new data keys. It also retires the key that signs
// ID tokens. An interrupted rotation leaves every value readable and can be repeated.
func (v *Vault) Rotate(ctx context.Context, by ci.Actor) (ci.KeyRotation, error) {
	v.creating.Lock()
	defer v.creating.Unlock()
	wrapping, err := v.newWrappingKey(ctx)
	if err != nil {
		return ci.KeyRotation{}, err
	}
	var rows []ci.DataKey
	for _, row := range v.cfg.Store.View().DataKeys() {
		key, err := v.unwrap(ctx, row)
		if err != nil {
			v.cfg.Log.WarnContext(ctx, "a data key cannot be rewrapped", "key", row.ID, "tenant", row.Tenant, "error", err)
			continue
		}
		rows = append(rows, wrap(ci.DataKey{ID: row.ID, Tenant: row.Tenant, Retired: true}, key, wrapping))
	}
	for batch := range slices.Chunk(rows, rewrapBatch) {
		if err := v.propose(ctx, by, &state.PutDataKeys{Keys: batch}); err != nil {
			return ci.KeyRotation{}, err
		}
	}
	if v.cfg.Store.View().Secret(signingKeyID) != nil {
		if err := v.propose(ctx, by, &state.RemoveSecret{ID: signingKeyID}); err != nil {
			return ci.KeyRotation{}, err
		}
	}
	// The newest data key names the wrapping key for those that follow.
	newest := wrap(ci.DataKey{ID: id.New()}, randomKey(), wrapping)
	err = v.propose(ctx, by, &state.PutDataKeys{Keys: []ci.DataKey{newest}, Rotated: newest.WrappedBy})
	return ci.KeyRotation{KeyID: newest.WrappedBy, Rewrapped: len(rows), KeyFile: v.cfg.KeyFile}, err
}

func (v *Vault) propose(ctx context.Context, by ci.Actor, op state.Op) error {
	_, err := v.cfg.Proposer.Propose(ctx, state.Command{Actor: by, Op: op})
	return err
}

func wrap(row ci.DataKey, key, wrapping []byte) ci.DataKey {
	row.WrappedBy = wrappingKeyID(wrapping)
	row.Wrapped = newAEAD(wrapping).Seal(nil, nil, key, binding(row.Tenant, row.ID))
	return row
}

func (v *Vault) unwrap(ctx context.Context, row *ci.DataKey) ([]byte, error) {
	wrapping, err := v.keyring.get(ctx, row.WrappedBy)
	if err != nil {
		return nil, err
	}
	key, err := newAEAD(wrapping).Open(nil, nil, row.Wrapped, binding(row.Tenant, row.ID))
	if err != nil {
		return nil, ci.Errorf(ci.Internal, "data key %s is damaged: %w", row.ID, err)
	}
	return key, nil
}

// binding is the additional data that ties a ciphertext to its owner and use.
func binding(tenant ci.TenantID, purpose string) []byte {
	return []byte(string(tenant) + "\x00" + purpose)
}

func randomKey() []byte {
	key := make([]byte, keySize)
	_, _ = rand.Read(key) // never fails
	return key
}

// newAEAD returns AES-GCM with a random nonce in front of each ciphertext.
func newAEAD(key []byte) cipher.AEAD {
	block, err := aes.NewCipher(key)
	if err != nil {
		panic(err) // key sizes are checked where keys are read
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		panic(err) // fails only for another cipher
	}
	return aead
}
