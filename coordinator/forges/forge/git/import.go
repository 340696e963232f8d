package git

import (
	"archive/tar"
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/runs/sourcearchive"
)

func (c *client) Import(ctx context.Context, owner, archive, ref string, open func(string) (io.ReadCloser, error)) (forge.Copy, error) {
	if !forge.IsRef(ref) {
		return nil, fmt.Errorf("%w: %q is not a full ref name", forge.ErrInvalid, ref)
	}
	importBase := func(base string) (forge.Copy, error) {
		return c.importArchive(ctx, fmt.Sprintf("base %q", owner), base, baseRef, open, nil)
	}
	return c.importArchive(ctx, fmt.Sprintf("import %q", owner), archive, ref, open, importBase)
}

// baseRef names the commit in the copy of a layer's base. That copy serves no client.
const baseRef = forge.BranchPrefix + "base"

// importArchive returns the copy of one archive. It refuses a layer if importBase is nil.
func (c *client) importArchive(
	ctx context.Context, kind, sum, ref string, open sourcearchive.Opener, importBase func(string) (forge.Copy, error),
) (forge.Copy, error) {
	return c.withCopy(ctx, fmt.Sprintf("%s %q %q", kind, sum, ref), false, func(dir string, _ bool) error {
		archive, err := open(sum)
		if err != nil {
			return err
		}
		defer archive.Close()
		entries, err := sourcearchive.NewReader(archive, sourcearchive.Limits{})
		if err != nil {
			return unreadable(err)
		}
		defer entries.Close()
		first, err := entries.Next()
		if err != nil && !errors.Is(err, io.EOF) {
			return unreadable(err)
		}
		commit := cmp.Or(first, &tar.Header{}).PAXRecords[sourcearchive.CommitRecord]
		if commit != "" && !forge.IsCommit(commit) {
			return fmt.Errorf("%w: the archive's record %s is not a commit ID", forge.ErrInvalid, sourcearchive.CommitRecord)
		}
		if err := c.initCopy(ctx, dir, commit); err != nil {
			return err
		}
		if commit != "" {
			err = localCopy(dir).linkBase(first, importBase)
			if err == nil {
				err = localCopy(dir).importHistory(ctx, entries, first, ref, commit)
			}
		} else {
			err = localCopy(dir).importFiles(ctx, entries, first, ref)
		}
		if err == nil {
			_, err = c.local(ctx, dir, "symbolic-ref", "HEAD", ref)
		}
		return err
	})
}

// unreadable explains an error of the archive's reader.
func unreadable(err error) error {
	if errors.Is(err, sourcearchive.ErrTooLarge) {
		return fmt.Errorf("the archive is %w: %w", forge.ErrTooLarge, err)
	}
	return fmt.Errorf("cannot read the archive: %w", err)
}

// importFiles makes one commit of the files of an archive without a history. first is its current entry, or nil.
func (dir localCopy) importFiles(ctx context.Context, archive *sourcearchive.Reader, first *tar.Header, ref string) error {
	var g errgroup.Group
	commands, w := io.Pipe()
	g.Go(func() error {
		err := writeImport(w, archive, first, ref)
		w.Close() // without "done", git discards what it has read
		return err
	})
	err := dir.stream(ctx, nil, commands, io.Discard, "fast-import", "--quiet", "--done", "--force", "--big-file-threshold=16m")
	commands.Close()
	if cause := g.Wait(); !errors.Is(cause, io.ErrClosedPipe) {
		err = cmp.Or(cause, err)
	}
	return err
}

// writeImport turns an archive into the input of git fast-import.
func writeImport(w io.Writer, archive *sourcearchive.Reader, first *tar.Header, ref string) error {
	const message = "Uploaded work tree\n"
	out, left := bufio.NewWriter(w), int64(maxCopySize)
	fmt.Fprintf(out, "commit %s\ncommitter Slipway <slipway@localhost> 946684800 +0000\ndata %d\n%s", ref, len(message), message)
	for files := 1; ; files++ {
		var err error
		h := first
		if files > 1 || first == nil {
			h, err = archive.Next()
		}
		if errors.Is(err, io.EOF) {
			fmt.Fprint(out, "\ndone\n")
			return out.Flush()
		}
		if err != nil {
			return unreadable(err)
		}
		if left -= h.Size; left < 0 {
			return fmt.Errorf("the archive is %w: the maximum is %d MiB", forge.ErrTooLarge, maxCopySize>>20)
		}
		name, mode, size, content := path.Clean(h.Name), "100644", h.Size, io.Reader(archive)
		switch {
		case !fs.ValidPath(name):
			return fmt.Errorf("%w: the archive has the file %q", forge.ErrInvalid, h.Name)
		case slices.Contains(strings.Split(strings.ToLower(name), "/"), ".git"):
			continue
		case h.Typeflag == tar.TypeSymlink:
			mode, size, content = "120000", int64(len(h.Linkname)), strings.NewReader(h.Linkname)
		case h.Typeflag != tar.TypeReg:
			continue
		case h.Mode&0o100 != 0:
			mode = "100755"
		}
		fmt.Fprintf(out, "M %s inline \"%s\"\ndata %d\n", mode, quotePath.Replace(name), size)
		if _, err := io.Copy(out, content); err != nil {
			return err
		}
	}
}

var quotePath = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)
