package checkout

import (
	"archive/tar"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path"
	"path/filepath"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/filetimes"
	"github.com/slipway-ci/slipway/agent/runs/preparation"
	"github.com/slipway-ci/slipway/agent/runs/scratchgit"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/sourcearchive"
)

// archived is the suffix of a cached source archive. It is stored and evicted like a mirror.
const archived = ".archive"

// storeMaxBackoff is the longest pause between two requests to an unavailable store.
const storeMaxBackoff = 15 * time.Second

// storeTimeout limits how long a step waits for the store.
const storeTimeout = 10 * time.Minute

// unpack puts a source archive into target. Every path goes through os.Root,
// so that no name and no link leads out of the workspace.
func (m *Manager) unpack(ctx context.Context, req Request, target string, logLine func(string)) error {
	begun := time.Now()
	var kept string
	layers := 0
	open := func(sum string) (_ io.ReadCloser, err error) {
		layers++
		kept, err = m.cacheArchive(ctx, req, sum, logLine)
		if err != nil {
			return nil, fmt.Errorf("cannot fetch the source archive: %w", err)
		}
		return os.Open(packed(kept))
	}
	root, err := os.OpenRoot(target)
	if err != nil {
		return fmt.Errorf("cannot open the workspace: %w", err)
	}
	defer root.Close()
	var size int64
	wanted := submoduleFilter(req.Checkout.Submodules, logLine)
	files, err := extract(ctx, root, sourcearchive.Entries(open, req.Source.Archive, sourcearchive.Limits{}), func(h *tar.Header) bool {
		size += h.Size
		return wanted(h)
	})
	if err != nil {
		return fmt.Errorf("cannot unpack the source archive: %w", err)
	}
	logLine(fmt.Sprintf("unpacked %d files of the work tree in %.1f s", files, time.Since(begun).Seconds()))
	err = m.limitHistory(ctx, req, root, kept, logLine)
	if err != nil {
		return fmt.Errorf("cannot limit the uploaded history to depth %d: %w", req.Checkout.Depth, err)
	}
	if layers > 1 { // an index changes with every file, so a layer has none
		err = scratchgit.CreateIndex(ctx, target, req.Source.SHA)
		if err != nil {
			return fmt.Errorf("cannot create the index of the uploaded repository: %w", err)
		}
	}
	return m.completeRepository(ctx, req.Attempt, root, size)
}

// completeRepository gives an uploaded repository what a checkout has: its configuration, and an index with the files' times.
func (m *Manager) completeRepository(ctx context.Context, attempt ci.AttemptID, tree *os.Root, size int64) error {
	config, err := tree.OpenFile(".git/config", os.O_APPEND|os.O_WRONLY, 0)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil
	}
	if err == nil {
		_, err = config.WriteString("\n" + workspaceConfig + lfsConfig)
		err = errors.Join(err, config.Close())
	}
	if err != nil {
		return fmt.Errorf("cannot configure the uploaded repository: %w", err)
	}
	m.noteTree(attempt, checkedOut{dir: tree.Name()})
	return m.RefreshIndex(ctx, attempt, size)
}

// cacheArchive returns the directory in which this host caches the archive for all steps. It waits for an unavailable
// store, because the step would probably fail on another host too. The wait is limited, because only this host's
// connection may be broken.
func (m *Manager) cacheArchive(ctx context.Context, req Request, sum string, logLine func(string)) (string, error) {
	kept := filepath.Join(m.cfg.Dir, "mirrors", string(req.Tenant), safeName(sum)+archived)
	pause := retry.Spread(500*time.Millisecond, storeMaxBackoff)
	for n, begun := 1, time.Now(); ; n++ {
		err := m.download(ctx, req, sum, kept)
		if ci.KindOf(err) != ci.Unavailable || time.Since(begun) > storeTimeout {
			return kept, err
		}
		if n == 1 {
			logLine(fmt.Sprintf("cannot fetch the work tree yet; retrying until the object store responds: %v", err))
		}
		if !retry.Pause(ctx, pause.Next()) {
			return "", ctx.Err()
		}
	}
}

// download fetches the archive, unless it is cached.
func (m *Manager) download(ctx context.Context, req Request, sum, kept string) error {
	unlock, err := m.lock(ctx, kept, req.Attempt)
	if err != nil {
		return err
	}
	defer unlock()
	if _, err := os.Stat(kept); err == nil {
		m.touch(kept)
		return nil
	}
	if m.cfg.Archive == nil {
		return errors.New("this agent has no bucket")
	}
	in, err := m.cfg.Archive(ctx, req.Tenant, sum)
	if err != nil {
		return err
	}
	defer in.Close()
	part := kept + ".new"
	if err := m.empty(part); err != nil {
		return err
	}
	defer os.RemoveAll(part)
	if err := save(packed(part), in, sum); err != nil {
		return err
	}
	info, err := os.Stat(packed(part))
	if err == nil {
		preparation.Downloaded(ctx, info.Size())
	}
	return os.Rename(part, kept)
}

func packed(kept string) string { return filepath.Join(kept, "source.tar.zst") }

// save writes an archive whose SHA-256 must be want. It syncs the file, because the checksum is not verified again.
func save(name string, in io.Reader, want string) error {
	out, err := os.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer out.Close()
	sum := sha256.New()
	n, err := io.Copy(io.MultiWriter(out, sum), io.LimitReader(in, sourcearchive.MaxBytes+1))
	if err != nil {
		return err
	}
	if n > sourcearchive.MaxBytes {
		return ci.Errorf(ci.Invalid, "the source archive has more than %d bytes: add large files to .gitignore", int64(sourcearchive.MaxBytes))
	}
	if got := hex.EncodeToString(sum.Sum(nil)); got != want {
		return ci.Errorf(ci.Invalid, "the source archive has sha256 %s, not %s: send it again", got, want)
	}
	return out.Sync()
}

func extract(ctx context.Context, root *os.Root, entries iter.Seq2[sourcearchive.Entry, error], wanted func(*tar.Header) bool) (files int, _ error) {
	x := &extractor{root: root, buffer: make([]byte, 128<<10)}
	defer x.close()
	for entry, err := range entries {
		err = cmp.Or(err, ctx.Err())
		if err != nil {
			return files, err
		}
		if wanted(entry.Header) {
			err = x.write(entry.Reader, entry.Header)
		}
		if err != nil {
			return files, fmt.Errorf("%s: %w", entry.Name, err)
		}
		files++
	}
	return files, nil
}

// extractor writes the entries of an archive. No entry replaces another, so a directory's path stays valid.
type extractor struct {
	root *os.Root
	// dir is the open directory of the last file. Resolving the path of each file would cost as much as writing it.
	dir     *os.Root
	dirName string
	buffer  []byte
}

func (x *extractor) close() {
	if x.dir != nil {
		_ = x.dir.Close()
		x.dir = nil
	}
}

// enter creates and opens a directory.
func (x *extractor) enter(name string) error {
	if x.dir != nil && name == x.dirName {
		return nil
	}
	x.close()
	err := x.root.MkdirAll(name, 0o755)
	if err != nil {
		return err
	}
	x.dirName = name
	x.dir, err = x.root.OpenRoot(name)
	return err
}

func (x *extractor) write(in io.Reader, h *tar.Header) error {
	name := path.Clean(h.Name)
	if !fs.ValidPath(name) {
		return errors.New("its path is outside the workspace")
	}
	if h.Typeflag == tar.TypeDir {
		return x.root.MkdirAll(name, 0o755)
	}
	err := x.enter(path.Dir(name))
	if err != nil {
		return err
	}
	switch h.Typeflag {
	case tar.TypeSymlink:
		return x.dir.Symlink(h.Linkname, path.Base(name))
	case tar.TypeReg:
		// With O_NONBLOCK, package os makes no system calls to set that mode and to restore it.
		f, err := x.dir.OpenFile(path.Base(name), os.O_CREATE|os.O_EXCL|os.O_WRONLY|syscall.O_NONBLOCK, fs.FileMode(h.Mode).Perm()|0o600)
		if err != nil {
			return err
		}
		_, err = io.CopyBuffer(struct{ io.Writer }{f}, in, x.buffer) // the file's ReadFrom would allocate a buffer
		if err != nil {
			f.Close()
			return err
		}
		return errors.Join(filetimes.TouchOpen(f), f.Close())
	}
	return fmt.Errorf("a source archive may contain only files, directories and links, not type %q", h.Typeflag)
}
