package forge

import "context"

// TreeReader lists the content of commits without reading their files.
type TreeReader interface {
	// Tree lists the files, symbolic links and submodules of a commit, at every depth.
	Tree(ctx context.Context, repo, commit string) ([]TreeEntry, error)
}

// TreeEntry is a file, a symbolic link or a submodule.
type TreeEntry struct {
	Path string
	// Mode is git's, such as 100755, or SubmoduleMode. Object is the name of the blob or the commit.
	Mode, Object string
}

// SubmoduleMode is the Mode of a submodule.
const SubmoduleMode = "160000"
