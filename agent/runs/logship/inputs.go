package logship

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/docker/go-units"
	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/agent/runs/inputcopies"
	"github.com/slipway-ci/slipway/agent/runs/preparation"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// minInputStall is the minimum time that a request may go without receiving data.
const minInputStall = 30 * time.Second

// checkoutFiles say which history a checkout has, and where. They depend on its depth and on its host's mirror, so
// inputs leave them alone. The rest of .git is restored, because it has the commits and tags that a step has added.
var checkoutFiles = []string{
	".git/objects/info/alternates", ".git/objects/info/commit-graph", ".git/shallow", packedRefsFile, ".git/refs/remotes/origin/HEAD",
}

// storeWait says how a download waits for an unavailable store.
type storeWait struct {
	timeout time.Duration
	notify  func(error)
}

// inputFile is a file to download.
type inputFile struct {
	logpath.ManifestFile
	step, key string
	copies    *inputcopies.Set
}

// Inputs restores the artifacts of other steps to their paths in workspace, from this host's copies or the bucket.
// It verifies them and sets their modes. They replace files of the checkout. A ci.Invalid error is a mistake in the
// workflow, such as two steps that provide different files at one path.
//
// It fails once a download has made no progress for timeout, because only this host may have lost its route to the
// store. It returns the paths of the files and links that it has restored.
func (s *Shipper) Inputs(ctx context.Context, timeout time.Duration, inputs []ci.Input, workspace string, say func(string)) ([]string, error) {
	begun := time.Now()
	root, err := os.OpenRoot(workspace)
	if err != nil {
		return nil, fmt.Errorf("cannot restore inputs: %w", err)
	}
	defer func() { _ = root.Close() }()
	var once sync.Once
	waiting := storeWait{timeout, func(err error) {
		once.Do(func() { say(fmt.Sprintf("inputs: waiting for the store: %v", err)) })
	}}
	files, links, err := s.planInputs(ctx, inputs, say, waiting)
	if err != nil {
		return nil, err
	}
	packed, hasPacked := files[packedRefsFile]
	_, err = root.Lstat(".git")
	hasCheckout := err == nil
	if hasCheckout {
		for _, name := range checkoutFiles {
			delete(files, name)
			delete(links, name)
		}
	}
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(maxSmallFiles)
	var size int64
	for name, f := range files {
		if _, linked := links[name]; linked {
			continue
		}
		size += f.Size
		g.Go(func() error {
			if err := s.download(gctx, root, name, f, waiting); err != nil {
				return fmt.Errorf("cannot restore %s of step %s: %w", name, f.step, err)
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	restored := slices.AppendSeq(slices.Collect(maps.Keys(files)), maps.Keys(links))
	if hasCheckout && hasPacked {
		refs, err := s.restorePackedRefs(ctx, root, packed, files, waiting, say)
		if err != nil {
			return nil, fmt.Errorf("cannot restore the git refs of step %s: %w", packed.step, err)
		}
		restored = append(restored, refs...)
	}
	for name, target := range links {
		if err := link(root, name, target); err != nil {
			return nil, fmt.Errorf("cannot restore the link %s: %w", name, err)
		}
	}
	if len(files) > 0 {
		say(fmt.Sprintf("inputs: restored %d files (%s) in %.1f s", len(files), units.BytesSize(float64(size)), time.Since(begun).Seconds()))
	}
	return restored, nil
}

// planInputs reads the manifests and returns files and link targets by workspace path.
func (s *Shipper) planInputs(ctx context.Context, inputs []ci.Input, say func(string), waiting storeWait) (map[string]inputFile, map[string]string, error) {
	files, links := map[string]inputFile{}, map[string]string{}
	for _, in := range inputs {
		if in.LogPath == "" {
			say(fmt.Sprintf("inputs: step %s kept no artifacts", in.Step))
			continue
		}
		at, err := logpath.Parse(in.LogPath)
		if err != nil {
			return nil, nil, err
		}
		var m *logpath.Manifest
		err = s.read(ctx, at.Manifest(), func() int64 { return 0 }, waiting, func(r io.Reader) (err error) {
			m, err = logpath.ReadManifest(r, in.Digest)
			return err
		})
		if err != nil {
			return nil, nil, fmt.Errorf("cannot restore the artifacts of step %s: %w", in.Step, err)
		}
		err = m.CheckComplete(in.Step)
		if err != nil {
			return nil, nil, fmt.Errorf("cannot restore inputs: %w", err)
		}
		copies := s.copies.Create(at.String())
		for _, f := range m.Files {
			name := cmp.Or(f.Source, f.Path)
			if spec := (ci.ArtifactSpec{Name: strings.TrimSuffix(f.Path, "/"+f.Source)}); f.Source != "" && spec.Report() != "" {
				continue // the steps of a matrix all write their test reports to one path
			}
			if other, ok := files[name]; ok && other.SHA256 != f.SHA256 {
				return nil, nil, ci.Errorf(ci.Invalid,
					"cannot restore inputs: steps %s and %s kept different files at %s; write them to different paths", other.step, in.Step, name)
			}
			files[name] = inputFile{f, in.Step, at.Artifact(f.Path), copies}
		}
		for _, l := range m.Links {
			links[l.Path] = l.Target
		}
	}
	return files, links, nil
}

// read passes an object to use, from offset on. It repeats while the store is unavailable.
func (s *Shipper) read(ctx context.Context, key string, offset func() int64, waiting storeWait, use func(io.Reader) error) error {
	loop := retry.Loop{Backoff: retry.Spread(200*time.Millisecond, maxRetryDelay), Notify: waiting.notify}
	progress := time.Now()
	return loop.Do(ctx, func() error {
		from := offset()
		err := s.readOnce(ctx, key, from, max(waiting.timeout, minInputStall), use)
		if offset() > from {
			progress = time.Now()
		}
		if err != nil && (ci.KindOf(err) != ci.Unavailable || time.Since(progress) > waiting.timeout) {
			err = retry.Permanent(err)
		}
		return err
	})
}

// readOnce makes one request, and cancels it when no byte has arrived for stall.
func (s *Shipper) readOnce(ctx context.Context, key string, from int64, stall time.Duration, use func(io.Reader) error) error {
	watched, cancel := context.WithCancel(ctx)
	defer cancel()
	timer := time.AfterFunc(stall, cancel)
	defer timer.Stop()
	body, err := s.bucket.Get(watched, key, from, -1)
	if err == nil {
		err = use(io.TeeReader(body, timerReset{timer, stall}))
		_ = body.Close() // use has seen every error that matters
	}
	if err != nil && watched.Err() != nil && ctx.Err() == nil {
		return ci.Errorf(ci.Unavailable, "the bucket has sent nothing for %s", stall)
	}
	return err
}

// timerReset restarts a timer at each write.
type timerReset struct {
	timer *time.Timer
	after time.Duration
}

func (t timerReset) Write(p []byte) (int, error) {
	t.timer.Reset(t.after)
	return len(p), nil
}

func (s *Shipper) download(ctx context.Context, root *os.Root, name string, f inputFile, waiting storeWait) (err error) {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	out, err := createTarget(root, name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	if f.Expired(time.Now()) {
		f.copies = nil // the bucket decides, as on any other host
	}
	buf := make([]byte, min(f.Size+1, smallFile))
	restored, err := restoreCopy(out, f, buf)
	if err == nil && !restored {
		err = s.fetchOnce(ctx, out, f, buf, waiting)
	}
	if err != nil {
		return err
	}
	return out.Chmod(f.Mode.Perm())
}

// restoreCopy writes this host's copy of a file to out. It leaves out empty if that is missing or damaged.
func restoreCopy(out *os.File, f inputFile, buf []byte) (restored bool, _ error) {
	local, err := f.copies.Open(f.SHA256)
	if err != nil {
		return false, nil //nolint:nilerr // the bucket has the file
	}
	defer func() { _ = local.Close() }()
	sum := sha256.New()
	_, err = io.CopyBuffer(io.MultiWriter(out, sum), io.LimitReader(local, f.Size), buf)
	if err == nil && hex.EncodeToString(sum.Sum(nil)) == f.SHA256 {
		return true, nil
	}
	_, err = out.Seek(0, io.SeekStart)
	return false, errors.Join(err, out.Truncate(0))
}

// fetchOnce downloads a file, unless another step of this host is doing so.
func (s *Shipper) fetchOnce(ctx context.Context, out *os.File, f inputFile, buf []byte, waiting storeWait) error {
	// The other step may wait for an outage much longer than this one should.
	patient, cancel := context.WithTimeout(ctx, max(waiting.timeout, minInputStall))
	defer cancel()
	unlock, err := f.copies.Lock(patient, f.SHA256)
	if err != nil {
		f.copies, unlock = nil, func() {}
	}
	defer unlock()
	restored, err := restoreCopy(out, f, buf)
	if err != nil || restored {
		return err
	}
	local := f.copies.NewWriter(f.Size)
	defer local.Discard()
	err = s.fetch(ctx, io.MultiWriter(out, local), f, buf, waiting)
	if err == nil {
		local.Keep(f.SHA256)
		preparation.Downloaded(ctx, f.Size)
	}
	return err
}

// fetch downloads a file and verifies it.
func (s *Shipper) fetch(ctx context.Context, out io.Writer, f inputFile, buf []byte, waiting storeWait) error {
	sum := sha256.New()
	var got int64
	err := s.read(ctx, f.key, func() int64 { return got }, waiting, func(r io.Reader) error {
		in := &readErrorTracker{r: io.LimitReader(r, f.Size+1-got)}
		n, err := io.CopyBuffer(io.MultiWriter(out, sum), in, buf)
		if got += n; in.err != nil {
			return ci.Errorf(ci.Unavailable, "the download broke off: %w", in.err)
		}
		return err
	})
	if ci.KindOf(err) == ci.NotFound && f.Expired(time.Now()) {
		return ci.Errorf(ci.Invalid, "it expired at %s; retry step %s", f.Expires.Format(time.RFC3339), f.step)
	}
	if err != nil {
		return err
	}
	if have := hex.EncodeToString(sum.Sum(nil)); have != f.SHA256 {
		return fmt.Errorf("the bucket returned a file with SHA-256 %s, not %s; run step %s again", have, f.SHA256, f.step)
	}
	return nil
}

func link(root *os.Root, name, target string) error {
	to, err := filepath.Rel(path.Dir(name), target)
	if err == nil {
		err = prepareTarget(root, name)
	}
	if err != nil {
		return err
	}
	return root.Symlink(to, name)
}

// createTarget calls prepareTarget only if it must, because most files are new in an existing directory.
func createTarget(root *os.Root, name string) (*os.File, error) {
	const flags = os.O_CREATE | os.O_EXCL | os.O_WRONLY
	out, err := root.OpenFile(name, flags, 0o600)
	if err == nil {
		return out, nil
	}
	err = prepareTarget(root, name)
	if err != nil {
		return nil, err
	}
	return root.OpenFile(name, flags, 0o600)
}

// prepareTarget creates the parents of name and removes the file or link that is there.
func prepareTarget(root *os.Root, name string) error {
	err := root.MkdirAll(path.Dir(name), 0o755)
	if err == nil {
		if err = root.Remove(name); errors.Is(err, fs.ErrNotExist) {
			return nil
		}
	}
	// os.Root refuses a link that leaves it with an error that is no errno.
	errno, isErrno := errors.AsType[syscall.Errno](err)
	if err != nil && (!isErrno || errno == syscall.EEXIST || errno == syscall.ENOTDIR || errno == syscall.ENOTEMPTY) {
		return ci.Errorf(ci.Invalid, "the checkout or another input is in the way: %w", err)
	}
	return err
}
