package backups

import (
	"context"
	"errors"
	"fmt"
	"io"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/data/volumesync"
	"github.com/slipway-ci/slipway/shared/service"
)

// maxWindow bounds the memory that decompression may use.
const maxWindow = 64 << 20

func objects(prefix string, backup *service.Transfer) string {
	return prefix + string(backup.Tenant) + "/" + backup.ID + "/"
}

func part(prefix string, backup *service.Transfer, n int) string {
	return fmt.Sprintf("%s%08d", objects(prefix, backup), n)
}

func openKey(ctx context.Context, vault Vault, backup *service.Transfer) (*age.X25519Identity, error) {
	key, err := vault.Open(ctx, backup.Tenant, service.BackupKeyPurpose(backup.ID), backup.Identity)
	if err != nil {
		return nil, err
	}
	identity, err := age.ParseX25519Identity(string(key))
	if err != nil {
		return nil, ci.Errorf(ci.Invalid, "the key of backup %s is damaged", backup.ID)
	}
	return identity, nil
}

// Read writes the data of a complete backup to w. Only a nil result says that it was complete and authentic.
func Read(ctx context.Context, vault Vault, bucket objectstore.Bucket, prefix string, backup *service.Transfer, w io.Writer) error {
	read := func(use func(io.Reader) error) error { return decrypt(ctx, vault, bucket, prefix, backup, use) }
	if backup.Amended {
		return volumesync.Flatten(w, read)
	}
	return read(func(r io.Reader) error {
		_, err := io.Copy(w, r)
		return err
	})
}

func decrypt(ctx context.Context, vault Vault, bucket objectstore.Bucket, prefix string, backup *service.Transfer, use func(io.Reader) error) error {
	identity, err := openKey(ctx, vault, backup)
	if err != nil {
		return err
	}
	parts := &partReader{left: service.BackupParts(backup.Progress.Stored), open: func(n int) (io.ReadCloser, error) {
		return bucket.Get(ctx, part(prefix, backup, n), 0, -1)
	}}
	defer parts.close()
	describe := func(err error) error {
		_, isKnown := errors.AsType[*ci.Error](err)
		if err == nil || ctx.Err() != nil || isKnown && ci.KindOf(err) != ci.NotFound {
			return err
		}
		return ci.Errorf(ci.Invalid, "backup %s is damaged: %v", backup.ID, err)
	}
	decrypted, err := age.Decrypt(parts, identity)
	if err != nil {
		return describe(err)
	}
	plain, err := zstd.NewReader(decrypted, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindow))
	if err != nil {
		return describe(err)
	}
	defer plain.Close()
	if err := use(plain); err != nil {
		return describe(err)
	}
	_, err = io.Copy(io.Discard, plain) // authenticates the end
	return describe(err)
}

// partReader joins the parts of a backup.
type partReader struct {
	open       func(n int) (io.ReadCloser, error)
	next, left int
	body       io.ReadCloser
}

func (r *partReader) Read(p []byte) (n int, err error) {
	if r.body == nil {
		if r.left == 0 {
			return 0, io.EOF
		}
		if r.body, err = r.open(r.next); err != nil {
			return 0, err
		}
		r.next, r.left = r.next+1, r.left-1
	}
	if n, err = r.body.Read(p); err == io.EOF { //nolint:errorlint // a wrapped EOF is a broken download
		r.close()
		err = nil
	}
	return n, err
}

func (r *partReader) close() {
	if r.body != nil {
		_ = r.body.Close() // it was only read
		r.body = nil
	}
}
