package git

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/runs/sourcearchive"
)

// maxRefsSize limits the files packed-refs and shallow of an archive.
const maxRefsSize = 32 << 20

// importHistory reads the directory .git at the start of an archive, and points ref at commit. It takes only objects,
// refs and the limits of a shallow clone: a configuration or a hook would run the uploader's commands here.
func (dir localCopy) importHistory(ctx context.Context, archive *sourcearchive.Reader, first *tar.Header, ref, commit string) error {
	var packedRefs, shallow string
	hasLFS := first.PAXRecords[sourcearchive.HasLFSRecord] != ""
	for left := int64(maxCopySize); ; {
		h, err := archive.Next()
		if err != nil && !errors.Is(err, io.EOF) {
			return unreadable(err)
		}
		if err == nil && hasLFS && !strings.HasPrefix(h.Name, ".git/") {
			left, err = dir.keepLFSObject(archive, h, left)
			if err != nil {
				return err
			}
			continue
		}
		if err != nil || !strings.HasPrefix(h.Name, ".git/") {
			break
		}
		left -= h.Size
		isPack, _ := path.Match(".git/objects/pack/*.pack", h.Name) // the pattern is valid
		switch {
		case left < 0:
			err = fmt.Errorf("the history is %w: the maximum is %d MiB", forge.ErrTooLarge, maxCopySize>>20)
		case h.Typeflag != tar.TypeReg:
		case isPack:
			err = dir.stream(ctx, nil, archive, io.Discard, "index-pack", "--stdin")
		case h.Name == ".git/packed-refs":
			packedRefs, err = readRefsFile(archive, h)
		case h.Name == ".git/shallow":
			shallow, err = readRefsFile(archive, h)
		}
		if err != nil {
			return err
		}
	}
	refs := servedRefs(packedRefs, ref, commit)
	err := dir.writeRefs(refs, strings.Fields(shallow))
	if err == nil && !dir.has(ctx, commit) {
		return fmt.Errorf("%w: the archive's history lacks its commit %s", forge.ErrInvalid, commit)
	}
	return err
}

func readRefsFile(archive *sourcearchive.Reader, h *tar.Header) (string, error) {
	if h.Size > maxRefsSize {
		return "", fmt.Errorf("%s is %w: the maximum is %d MiB", h.Name, forge.ErrTooLarge, maxRefsSize>>20)
	}
	text, err := io.ReadAll(archive)
	return string(text), err
}

// servedRefs returns the refs that the origin would have after a push of commit to ref, given those of a clone.
func servedRefs(packedRefs, ref, commit string) map[string]string {
	refs := map[string]string{ref: commit}
	for line := range strings.Lines(packedRefs) {
		object, name, _ := strings.Cut(strings.TrimSpace(line), " ")
		if branch, tracking := strings.CutPrefix(name, "refs/remotes/origin/"); tracking {
			name = forge.BranchPrefix + branch
		}
		// Git cannot have both a ref and another below its name.
		conflicts := strings.HasPrefix(name+"/", ref+"/") || strings.HasPrefix(ref, name+"/")
		if forge.IsCommit(object) && forge.IsRef(name) && name != forge.BranchPrefix+"HEAD" && !conflicts {
			refs[name] = object
		}
	}
	return refs
}

func (dir localCopy) writeRefs(refs map[string]string, shallow []string) error {
	if slices.ContainsFunc(shallow, func(commit string) bool { return !forge.IsCommit(commit) }) {
		return fmt.Errorf("%w: the archive's .git/shallow is not a list of commits", forge.ErrInvalid)
	}
	var packed strings.Builder
	for _, name := range slices.Sorted(maps.Keys(refs)) {
		fmt.Fprintln(&packed, refs[name], name)
	}
	err := os.WriteFile(filepath.Join(string(dir), "packed-refs"), []byte(packed.String()), 0o600)
	if err == nil && len(shallow) > 0 {
		err = os.WriteFile(filepath.Join(string(dir), "shallow"), []byte(strings.Join(shallow, "\n")+"\n"), 0o600)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", forge.ErrUnavailable, err)
	}
	return nil
}

func (c *client) ForCopy(local forge.Copy) forge.Forge {
	reader := *c
	reader.only = local.(localCopy)
	return &reader
}
