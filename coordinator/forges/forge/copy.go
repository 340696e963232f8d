package forge

import (
	"context"
	"io"
)

// Archiver exports whole commits.
type Archiver interface {
	// Archive writes the files of a commit to w as a tar archive, including those marked export-ignore.
	// It returns ErrTooLarge before it writes anything if the commit exceeds the limits.
	Archive(ctx context.Context, repo, commit string, opt ArchiveOptions, w io.Writer) error
}

// ArchiveOptions shape an archive.
type ArchiveOptions struct {
	// Prefix precedes each name.
	Prefix   string
	MaxBytes int64
	MaxFiles int
}

// Copier keeps complete repositories on this host, for clients that cannot reach the original.
type Copier interface {
	// Mirror returns a copy of a repository's branches and tags, and of commit unless that is empty.
	// It contacts the server only if it has no copy or refresh is set.
	Mirror(ctx context.Context, repo, commit string, refresh bool) (Copy, error)
	// Import returns a repository in which ref names a commit with the files of a source archive, and its history if it has one. It calls
	// open only for an archive and ref that it has not seen for that owner. The same archive gives the same commit on every host.
	Import(ctx context.Context, owner, archive, ref string, open func(archive string) (io.ReadCloser, error)) (Copy, error)
	// ForCopy returns a client that reads the commits of a copy, whichever repository a call names.
	ForCopy(local Copy) Forge
}

// Copy is a repository on this host.
type Copy interface {
	// UploadPack answers one request of git's smart HTTP protocol. A nil request asks for the
	// advertisement. protocol is the value of the header Git-Protocol.
	UploadPack(ctx context.Context, protocol string, request io.Reader, response io.Writer) error
	// Archive is Archiver.Archive for a commit or a ref of the copy.
	Archive(ctx context.Context, rev string, opt ArchiveOptions, w io.Writer) error
	// ChangedFiles lists the files that differ between two commits, and detects renames.
	ChangedFiles(ctx context.Context, base, head string) ([]ChangedFile, error)
	// OpenLFSObject returns the content of a Git LFS file of an imported archive, or ErrNotFound.
	OpenLFSObject(id string) (io.ReadCloser, error)
}

// ChangedFile is a file of a pull request.
type ChangedFile struct {
	Path string
	// Status is added, removed, renamed or modified, as on GitHub. PreviousPath is set for a renamed file.
	Status, PreviousPath string
	Additions, Deletions int
}
