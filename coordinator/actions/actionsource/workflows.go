package actionsource

import (
	"archive/tar"
	"context"
	"errors"
	"io"
	"strings"

	"github.com/klauspost/compress/zstd"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Reader reads the reusable workflows that one run's file calls. It is not safe for concurrent use.
type Reader struct {
	s    *Service
	user User
	pins []ci.ActionPin
	// verified has the locked commits that verifyLocked has accepted.
	verified []ci.ActionPin
}

// Reader returns a Reader that resolves each OWNER/REPO@REF once.
func (s *Service) Reader(u User) *Reader { return &Reader{s: s, user: u} }

// Read returns a file of repo, which is OWNER/REPO, and the commit that ref names.
// An error of the kind ci.Unavailable is temporary.
func (r *Reader) Read(ctx context.Context, repo, ref, path string) (text []byte, commit string, _ error) {
	s, v := r.s, r.s.cfg.View()
	// Further files are asked for by commit, which the allow list knows only by the ref that led to it.
	for _, pin := range r.pins {
		if pin.Commit == ref && strings.EqualFold(pin.Repo, repo) {
			ref = pin.Ref
			break
		}
	}
	o, err := s.originOf(v, r.user, repo, ref)
	if err != nil {
		return nil, "", err
	}
	if commit = state.PinnedCommit(r.pins, repo, ref); commit == "" {
		if commit, err = s.resolve(ctx, o, ref); err != nil {
			return nil, "", err
		}
		r.pins = append(r.pins, ci.ActionPin{Repo: repo, Ref: ref, Commit: commit})
	}
	text, err = s.readAt(ctx, o, ref, commit, path)
	return text, commit, err
}

// readAt returns a file of a commit. Errors call the commit ref.
func (s *Service) readAt(ctx context.Context, o origin, ref, commit, path string) ([]byte, error) {
	key, err := s.ensure(ctx, o, ref, commit)
	if err != nil {
		return nil, err
	}
	text, err := s.readFile(ctx, key, path)
	switch {
	case errors.Is(err, io.EOF):
		return nil, actions.NoFile(ci.Errorf(ci.NotFound, "%s@%s has no file %s", o.name, ref, path))
	case err != nil:
		return nil, ci.Errorf(ci.Unavailable, "cannot read the cache of actions: %w", err)
	case len(text) > forge.MaxFileSize:
		return nil, ci.Errorf(ci.Invalid, "%s of %s@%s has more than %d KiB", path, o.name, ref, forge.MaxFileSize>>10)
	}
	return text, nil
}

// readFile returns io.EOF if a cached commit has no regular file at path.
func (s *Service) readFile(ctx context.Context, key, path string) ([]byte, error) {
	object, err := s.cfg.Bucket.Get(ctx, key, 0, -1)
	if err != nil {
		return nil, err
	}
	defer object.Close()
	z, err := zstd.NewReader(object, zstd.WithDecoderConcurrency(1))
	if err != nil {
		return nil, err
	}
	defer z.Close()
	for archive := tar.NewReader(z); ; {
		h, err := archive.Next()
		if err != nil {
			return nil, err
		}
		if h.Name == path && h.Typeflag == tar.TypeReg {
			return io.ReadAll(io.LimitReader(archive, forge.MaxFileSize+1))
		}
	}
}
