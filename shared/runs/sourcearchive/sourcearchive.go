// Package sourcearchive reads an uploaded work tree within limits, and defines how it carries its repository.
package sourcearchive

// CommitRecord is a PAX record of an archive's first entry, the directory .git. It names the commit that has
// the archive's files. All objects are then in pack files, and all refs in packed-refs.
const CommitRecord = "SLIPWAY.commit"
