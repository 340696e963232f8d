package logship

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/agent/runs/fileset"
	"github.com/slipway-ci/slipway/agent/runs/inputcopies"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// Small files are limited by round trips, not by memory, so many are transferred concurrently.
const (
	smallFile     = 256 << 10
	maxSmallFiles = 16
)

// Artifacts uploads the files below workspace that specs name (see package fileset), then their
// manifest, and returns what the attempt reports (see logpath.Reportable). warn receives a line
// for each file that is left out and each pattern that matches nothing. Artifacts waits for an
// unavailable store. An error is final, and means that the artifacts are incomplete.
//
// Reports pass through mask, unless that is nil. mask reports whether its result is free of secrets.
func (s *Shipper) Artifacts(
	ctx context.Context, at logpath.Path, workspace string, specs []ci.ArtifactSpec,
	mask func(data []byte, isXML bool) ([]byte, bool), warn func(format string, args ...any),
) ([]ci.Artifact, error) {
	return s.saveArtifacts(ctx, at, workspace, specs, nil, mask, warn)
}

// KeepCopies makes the upload of an attempt's artifacts keep copies, which Inputs uses in place of the bucket.
func (s *Shipper) KeepCopies(at logpath.Path) { s.copies.Create(at.String()) }

// saveArtifacts also lists the files in uploaded, which are in the bucket already.
func (s *Shipper) saveArtifacts(
	ctx context.Context, at logpath.Path, workspace string, specs []ci.ArtifactSpec, uploaded []logpath.ManifestFile,
	mask func(data []byte, isXML bool) ([]byte, bool), warn func(format string, args ...any),
) ([]ci.Artifact, error) {
	root, err := os.OpenRoot(workspace)
	if err != nil {
		return nil, fmt.Errorf("cannot collect artifacts: %w", err)
	}
	defer func() { _ = root.Close() }()
	m, sources, err := collect(ctx, root, specs, warn)
	if err != nil || len(m.Files)+len(uploaded) == 0 {
		return nil, err
	}
	reports := reportFormats(specs, m, sources)
	copies := s.copies.Find(at.String())
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(maxSmallFiles)
	for i := range m.Files {
		g.Go(func() error {
			f := &m.Files[i]
			var err error
			if format := reports[sources[i]]; format != "" && mask != nil {
				isXML := format == ci.ReportJUnit || format == ci.ReportCheckstyle
				maskFile := func(data []byte) ([]byte, bool) { return mask(data, isXML) }
				err = s.uploadMasked(gctx, at.Artifact(f.Path), root, sources[i], f, maskFile)
			} else {
				err = s.upload(gctx, at.Artifact(f.Path), root, sources[i], f, copies)
			}
			if err != nil {
				return ci.Errorf(ci.KindOf(err), "cannot save artifact %s: %w", f.Path, err)
			}
			return nil
		})
	}
	err = g.Wait()
	m.Files = slices.DeleteFunc(m.Files, func(f logpath.ManifestFile) bool { return f.SHA256 == "" })
	m.Files = append(m.Files, uploaded...)
	if failed := s.putManifest(ctx, at, m); failed != nil {
		if err == nil {
			err = failed
		}
		if list := logpath.Reportable(m.Artifacts(), 0); !logpath.Summarized(list) {
			return list, err
		}
		return nil, err // a summary is useless without the manifest
	}
	return logpath.Reportable(m.Artifacts(), 0), err
}

// collect returns the manifest without checksums, and where to read each of its files.
func collect(ctx context.Context, root *os.Root, specs []ci.ArtifactSpec, warn func(string, ...any)) (m *logpath.Manifest, sources []string, err error) {
	m = &logpath.Manifest{}
	type stored struct {
		index  int // in m.Files
		source string
	}
	seen, now := map[string]stored{}, time.Now()
	for _, spec := range specs {
		var expires time.Time
		if spec.Expire > 0 {
			expires = now.Add(spec.Expire).UTC().Truncate(time.Second)
		}
		if spec.Name != "" && !filepath.IsLocal(spec.Name) {
			return nil, nil, ci.Errorf(ci.Invalid, "cannot save artifacts: name %q leads outside of the artifacts", spec.Name)
		}
		set, err := fileset.Find(ctx, root, spec.Paths, func(line string) { warn("artifacts: %s", line) })
		if err != nil {
			return nil, nil, fmt.Errorf("cannot collect artifacts: %w", err)
		}
		if spec.Report() == "" && spec.When != "failed" { // what a failure leaves cannot be foreseen
			m.Unmatched = append(m.Unmatched, set.Unmatched...)
		}
		for _, f := range set.Files {
			file := logpath.ManifestFile{Path: path.Join(spec.Name, f.Path), Size: f.Size, Mode: f.Mode, Expires: expires}
			if first, ok := seen[file.Path]; ok {
				if first.source != f.Path {
					warn("artifacts: %s is left out: %s is stored as %s already", f.Path, first.source, file.Path)
				} else {
					m.Files[first.index].Expires = laterExpiry(m.Files[first.index].Expires, expires)
				}
				continue
			}
			if seen[file.Path] = (stored{len(m.Files), f.Path}); file.Path != f.Path {
				file.Source = f.Path
			}
			m.Files, sources = append(m.Files, file), append(sources, f.Source)
		}
		for _, l := range set.Links {
			if spec.Report() == "" { // reports are not restored as inputs
				m.Links = append(m.Links, logpath.ManifestLink(l))
			}
		}
		if len(m.Files)+len(m.Links) > logpath.MaxArtifacts {
			return nil, nil, ci.Errorf(ci.Exhausted, "cannot save artifacts: more than %d files match; pack them into an archive", logpath.MaxArtifacts)
		}
	}
	return m, sources, nil
}

// laterExpiry returns the expiry that keeps a file longer. Zero means never.
func laterExpiry(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && a.After(b) {
		return a
	}
	return b
}

// putManifest writes the manifest, and then the markers that make the leader delete expired files.
func (s *Shipper) putManifest(ctx context.Context, at logpath.Path, m *logpath.Manifest) error {
	data, err := json.Marshal(m)
	if err != nil {
		return fmt.Errorf("cannot encode the artifact manifest: %w", err)
	}
	if len(data) > logpath.MaxManifest {
		return ci.Errorf(ci.Exhausted, "cannot save artifacts: their list exceeds %d MiB; pack them into an archive", logpath.MaxManifest>>20)
	}
	if err := s.putWithRetry(ctx, at.Manifest(), data, objectstore.PutOptions{ContentType: "application/json"}); err != nil {
		return err
	}
	for _, expires := range m.Expiries() {
		if err := s.putWithRetry(ctx, at.ExpiryMarker(expires), nil, objectstore.PutOptions{}); err != nil {
			return err
		}
	}
	return nil
}

// upload puts one file and sets its size and checksum. It reads a file that changes during the
// upload again, a few times.
func (s *Shipper) upload(ctx context.Context, key string, root *os.Root, name string, file *logpath.ManifestFile, copies *inputcopies.Set) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if file.Size > smallFile {
		select {
		case s.files <- struct{}{}:
			defer func() { <-s.files }()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	changed := 0
	return s.withRetry(ctx, "put "+key, func() error {
		f, size, err := openRegular(root, name)
		if err != nil {
			return &finalError{err}
		}
		defer func() { _ = f.Close() }()
		sum := sha256.New()
		local := copies.NewWriter(size)
		defer local.Discard()
		in := &readErrorTracker{r: io.TeeReader(f, io.MultiWriter(sum, local))}
		_, err = s.bucket.Put(ctx, key, in, size, objectstore.PutOptions{})
		if in.err != nil {
			return &finalError{fmt.Errorf("cannot read %s: %w", name, in.err)}
		}
		if ci.KindOf(err) == ci.Invalid {
			if changed++; changed == 3 {
				return &finalError{err}
			}
		}
		if err == nil {
			file.Size, file.SHA256 = size, hex.EncodeToString(sum.Sum(nil))
			local.Keep(file.SHA256)
		}
		return err
	})
}

// readErrorTracker records a read error of the agent's disk, which retrying the upload cannot fix.
type readErrorTracker struct {
	r   io.Reader
	err error
}

func (l *readErrorTracker) Read(p []byte) (int, error) {
	n, err := l.r.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		l.err = err
	}
	return n, err
}

// openRegular opens a regular file and returns its size. The file may have been replaced by a FIFO,
// on which a blocking open would hang.
func openRegular(root *os.Root, name string) (*os.File, int64, error) {
	f, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, 0, err
	}
	info, err := f.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = fmt.Errorf("%s is no longer a regular file", name)
	}
	if err != nil {
		return nil, 0, errors.Join(err, f.Close())
	}
	return f, info.Size(), nil
}
