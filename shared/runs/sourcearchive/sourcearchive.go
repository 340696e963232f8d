// Package sourcearchive reads an uploaded work tree within limits, and defines how it carries its repository.
//
// An archive is complete, or it is a layer that has only the changes to a complete one, its base.
package sourcearchive

// The PAX records of an archive's first entry, the directory .git.
const (
	// CommitRecord names the commit that has the archive's files. All objects are then in pack files, and all refs in packed-refs.
	CommitRecord = "SLIPWAY.commit"
	// BaseRecord makes the archive a layer. It has the SHA-256 of the base.
	BaseRecord = "SLIPWAY.base"
	// HasLFSRecord is present if an entry has an LFSRecord.
	HasLFSRecord = "SLIPWAY.has-lfs"
)

// LFSRecord is a PAX record of a file that has the content of a Git LFS pointer in the commit. It has the pointer's object ID.
const LFSRecord = "SLIPWAY.lfs"

// TypeRemoved is the type of a layer's entry that removes the base's entry of that name. Every layer has such an entry,
// so an agent that does not know layers refuses it.
const TypeRemoved = 'W'
