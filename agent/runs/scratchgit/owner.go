package scratchgit

import (
	"bytes"
	"crypto/sha1" //nolint:gosec // the checksum of git's index
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"os"
	"path"
)

// The layout of an index, from gitformat-index(5).
const (
	indexHeaderSize                = 12
	uidOffset, gidOffset, statSize = 28, 32, 40
	extendedFlag                   = 0x4000
)

var errIndexFormat = errors.New("the index has an unknown format")

// SetOwner records in the index of a checkout that all files are about to get another owner. Commands such as
// `git diff-index` would otherwise report each file as changed, and git has no command for this. A negative gid stays unchanged.
func SetOwner(workspace, checkoutPath string, uid, gid int) error {
	root, err := os.OpenRoot(workspace)
	if err != nil {
		return err
	}
	defer root.Close()
	gitDir, err := root.OpenRoot(path.Join(checkoutPath, ".git"))
	if err != nil {
		return err
	}
	defer gitDir.Close()
	index, modified, err := readFile(gitDir, "index")
	if err != nil {
		return err
	}
	err = setOwner(index, formatConfig(gitDir) != "", uid, gid)
	if err != nil {
		return err
	}
	// Git reads the files again that are as new as the index.
	return errors.Join(gitDir.WriteFile("index", index, 0o644), gitDir.Chtimes("index", modified, modified))
}

// setOwner changes an index of version 2 or 3, which git writes by default.
func setOwner(index []byte, hasSHA256 bool, uid, gid int) error {
	checksum := sha1.New() //nolint:gosec // see the import
	if hasSHA256 {
		checksum = sha256.New()
	}
	body := index[:max(len(index)-checksum.Size(), 0)]
	if len(body) < indexHeaderSize || string(body[:7]) != "DIRC\x00\x00\x00" || (body[7] != 2 && body[7] != 3) {
		return errIndexFormat
	}
	entry := body[indexHeaderSize:]
	for range binary.BigEndian.Uint32(body[8:]) {
		name := statSize + checksum.Size() + 2
		if len(entry) < name+2 {
			return errIndexFormat
		}
		if binary.BigEndian.Uint16(entry[name-2:])&extendedFlag != 0 {
			name += 2
		}
		length := bytes.IndexByte(entry[name:], 0)
		size := (name + length + 8) &^ 7
		if length < 0 || size > len(entry) {
			return errIndexFormat
		}
		binary.BigEndian.PutUint32(entry[uidOffset:], uint32(uid)) //nolint:gosec // IDs have 32 bits
		if gid >= 0 {
			binary.BigEndian.PutUint32(entry[gidOffset:], uint32(gid)) //nolint:gosec // IDs have 32 bits
		}
		entry = entry[size:]
	}
	checksum.Write(body)
	checksum.Sum(body) // replaces the old checksum
	return nil
}
