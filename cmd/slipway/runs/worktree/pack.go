package worktree

import (
	"archive/tar"
	"context"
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

	"github.com/klauspost/compress/zstd"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Files returns the tracked and untracked files that git does not ignore. With submodules it
// includes those of the checked-out submodules.
func (t *Tree) Files(ctx context.Context, submodules bool) ([]string, error) {
	list, err := Git(ctx, t.Root, "ls-files", "--cached", "--others", "--exclude-standard", "-z")
	if err != nil {
		return nil, err
	}
	files := strings.FieldsFunc(list, func(r rune) bool { return r == 0 })
	files = slices.DeleteFunc(files, t.belowReplacedDirectory())
	if !submodules {
		return files, nil
	}
	dirs, err := t.indexed(ctx, "160000")
	if err != nil {
		return nil, err
	}
	for dir := range dirs {
		sub := &Tree{Root: filepath.Join(t.Root, dir)}
		if !isRepository(sub.Root) {
			continue
		}
		inner, err := sub.Files(ctx, true)
		if err != nil {
			return nil, fmt.Errorf("cannot list the files of submodule %s: %w", dir, err)
		}
		for _, name := range inner {
			files = append(files, dir+"/"+name)
		}
	}
	return files, nil
}

// belowReplacedDirectory returns the test for a tracked path whose directory has become a file or a symbolic link.
func (t *Tree) belowReplacedDirectory() func(name string) bool {
	replaced := map[string]bool{}
	return func(name string) bool {
		for dir := path.Dir(strings.TrimSuffix(name, "/")); dir != "."; dir = path.Dir(dir) {
			_, known := replaced[dir]
			if !known {
				info, err := os.Lstat(filepath.Join(t.Root, dir))
				replaced[dir] = err == nil && !info.IsDir()
			}
			if replaced[dir] {
				return true
			}
		}
		return false
	}
}

func isRepository(dir string) bool {
	_, err := os.Lstat(filepath.Join(dir, ".git"))
	return err == nil
}

// Executables returns the files that git's index marks as executable.
func (t *Tree) Executables(ctx context.Context) (map[string]bool, error) {
	return t.indexed(ctx, "100755", "--recurse-submodules")
}

// indexed returns the paths that have a mode in git's index.
func (t *Tree) indexed(ctx context.Context, mode string, flags ...string) (map[string]bool, error) {
	list, err := Git(ctx, t.Root, append([]string{"ls-files", "--stage", "-z"}, flags...)...)
	if err != nil {
		return nil, err
	}
	found := map[string]bool{}
	for entry := range strings.SplitSeq(list, "\x00") { // MODE OBJECT STAGE<tab>PATH
		if _, path, ok := strings.Cut(entry, "\t"); ok && strings.HasPrefix(entry, mode+" ") {
			found[path] = true
		}
	}
	return found, nil
}

// Upload selects what is sent of a work tree.
type Upload struct {
	Tree  *Tree
	Files []string
	// Generated holds the text of further files, by path.
	Generated map[string]string
}

// Pack writes the files, in order and without times, as tar.zst. Files keep their modes,
// unless executables is not nil: then those it names get 0755 and the others 0644.
func Pack(w io.Writer, u Upload, executables map[string]bool) error {
	z, err := zstd.NewWriter(w, zstd.WithEncoderConcurrency(1))
	if err != nil {
		return err
	}
	out := tar.NewWriter(z)
	for _, p := range slices.Compact(slices.Sorted(slices.Values(u.Files))) {
		if _, generated := u.Generated[p]; p == "" || generated {
			continue
		}
		if err := packFile(out, u.Tree.Root, p, executables); err != nil {
			return err
		}
	}
	for _, p := range slices.Sorted(maps.Keys(u.Generated)) {
		text := u.Generated[p]
		h := &tar.Header{Name: p, Typeflag: tar.TypeReg, Mode: 0o644, Size: int64(len(text)), Format: tar.FormatPAX}
		if err := out.WriteHeader(h); err != nil {
			return err
		}
		if _, err := io.WriteString(out, text); err != nil {
			return err
		}
	}
	if err := out.Close(); err != nil {
		return err
	}
	return z.Close()
}

func packFile(out *tar.Writer, root, path string, executables map[string]bool) error {
	full := filepath.Join(root, path)
	info, err := os.Lstat(full)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // deleted in the work tree, still in the index
	}
	if err != nil {
		return err
	}
	h := &tar.Header{Name: path, Mode: int64(info.Mode().Perm()), Format: tar.FormatPAX}
	switch {
	case info.Mode()&fs.ModeSymlink != 0:
		h.Typeflag = tar.TypeSymlink
		if h.Linkname, err = os.Readlink(full); err != nil {
			return err
		}
		h.Linkname = filepath.ToSlash(h.Linkname)
		return out.WriteHeader(h)
	case info.IsDir():
		// Git lists a directory only for another repository, or in place of a deleted file.
		h.Typeflag, h.Mode = tar.TypeDir, 0o755
		if entries, err := os.ReadDir(full); err == nil && len(entries) == 0 {
			h.PAXRecords = map[string]string{ci.SubmoduleRecord: ci.SubmoduleMissing}
		} else if isRepository(full) {
			h.PAXRecords = map[string]string{ci.SubmoduleRecord: ci.SubmodulePresent}
		}
		return out.WriteHeader(h)
	case !info.Mode().IsRegular():
		return fmt.Errorf("%s is a %s, which no archive of sources can hold; ignore it or delete it", path, info.Mode().Type())
	}
	h.Typeflag, h.Size = tar.TypeReg, info.Size()
	if executables[path] {
		h.Mode = 0o755
	} else if executables != nil {
		h.Mode = 0o644
	}
	if err := out.WriteHeader(h); err != nil {
		return err
	}
	in, err := os.Open(full)
	if err != nil {
		return err
	}
	defer in.Close()
	_, err = io.Copy(out, in)
	return err
}
