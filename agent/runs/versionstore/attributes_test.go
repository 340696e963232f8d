package versionstore

import (
	"errors"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestReusedCopyHasNoSetIDBits(t *testing.T) {
	t.Parallel()
	used, fresh := newHost(t), newHost(t)
	id := used.change(Empty, "w", "echo 1 >f; ln f hard; touch empty; chmod 4755 f; chmod 2755 empty")
	fresh.receive(used, id, Empty)
	must(t, fresh.Checkout(t.Context(), id, fresh.copy))
	used.expect(id, fresh.tree(true), true)
}

func TestReusedCopyHasNoExtendedAttributes(t *testing.T) {
	t.Parallel()
	const attribute = "user.origin"
	paths := []string{".", "d", "d/f", "hard", "empty"}
	for name, commits := range map[string]bool{"after a commit": true, "after a kill": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newHost(t)
			id := h.change(Empty, "w", "mkdir d; echo 1 >d/f; ln d/f hard; touch empty")
			want := h.tree(true)
			for _, path := range paths {
				err := unix.Setxattr(filepath.Join(h.copy, path), attribute, []byte("step"), 0)
				if errors.Is(err, errors.ErrUnsupported) {
					t.Skip("the file system has no extended attributes")
				}
				must(t, err)
			}
			if commits {
				committed, err := h.Commit(t.Context(), Change{Copy: h.copy, Base: id, Writer: "next", OthersSince: Never})
				must(t, err)
				id = committed.ID
			}
			h.expect(id, want, true)
			for _, path := range paths {
				_, err := unix.Getxattr(filepath.Join(h.copy, path), attribute, nil)
				if !errors.Is(err, unix.ENODATA) {
					t.Errorf("%s still has the attribute: %v", path, err)
				}
			}
		})
	}
}
