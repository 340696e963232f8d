package artifactcmd

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/base/id"
)

// restoreLink creates a symbolic link in the download of dir. If either end is outside of dir, a file stays a copy.
// A step chose both ends, so neither may be in a git directory.
func restoreLink(root *os.Root, dir string, link *pb.ArtifactLink) error {
	name, _ := filepath.Rel(dir, link.GetPath()) // empty on an error
	target, _ := filepath.Rel(dir, link.GetTarget())
	inGit := slices.Contains(strings.Split(strings.ToLower(filepath.ToSlash(name+"/"+target)), "/"), ".git")
	if !filepath.IsLocal(name) || !filepath.IsLocal(target) || inGit {
		return nil
	}
	parent := filepath.Dir(name)
	for above := parent; above != "."; above = filepath.Dir(above) {
		info, err := root.Lstat(above)
		if err == nil && info.Mode()&fs.ModeSymlink != 0 { // a relative target would lead elsewhere
			return fmt.Errorf("%s is a symbolic link", above)
		}
	}
	relative, err := filepath.Rel(parent, target)
	if err != nil {
		return err
	}
	err = root.MkdirAll(parent, 0o755)
	if err != nil {
		return err
	}
	part := filepath.Join(parent, ".slipway-"+id.New())
	err = root.Symlink(relative, part)
	if err != nil {
		return err
	}
	defer func() { _ = root.Remove(part) }()
	return root.Rename(part, name)
}
