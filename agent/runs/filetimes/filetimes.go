// Package filetimes sets the modification times of a workspace's files. No two different files get the same one.
//
// Next gives the current time, and Apply derives times from contents.
// Go repeats a test if a file that it opened has another time, and requires that time to be in the past.
// But make, Cargo and `aws s3 sync` take an old file for an unchanged one, so most files must stay new.
package filetimes

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// The times have 59 bits of a hash, which span 18 years from 2000 on.
	epoch    = 946_684_800 * time.Second
	hashBits = 59
	// maxHashed is the size above which a file keeps its time, because reading it would delay the step.
	maxHashed = 32 << 20
)

// Apply sets the times in a directory in which no step has run. It returns the bytes that it has read.
func Apply(ctx context.Context, dir string, scope Scope) (int64, error) {
	s := stamper{buffer: make([]byte, 64<<10)}
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil || !entry.IsDir():
			return err
		case entry.Name() == ".git" || scope == None:
			return fs.SkipDir
		case scope == TestData && (entry.Name() != "testdata" || path == dir):
			return nil
		}
		_, err = s.stamp(ctx, path, entry)
		if err != nil {
			return err
		}
		return fs.SkipDir
	})
	return s.read, err
}

type stamper struct {
	buffer []byte
	read   int64
}

// stamp sets and returns an entry's time. That of a directory covers everything below it.
func (s *stamper) stamp(ctx context.Context, path string, entry fs.DirEntry) (nanos int64, _ error) {
	info, err := entry.Info()
	if err != nil {
		return 0, err
	}
	sum := sha256.New()
	switch {
	case entry.IsDir():
		err = s.stampChildren(ctx, path, sum)
	case entry.Type() == fs.ModeSymlink:
		var target string
		target, err = os.Readlink(path)
		fmt.Fprint(sum, target)
	case entry.Type().IsRegular() && info.Size() <= maxHashed:
		err = s.copyFile(sum, path)
	default:
		return info.ModTime().UnixNano(), nil
	}
	if err != nil {
		return 0, err
	}
	nanos = int64(epoch) + int64(binary.BigEndian.Uint64(sum.Sum(nil))>>(64-hashBits))
	times := []unix.Timespec{unix.NsecToTimespec(time.Now().UnixNano()), unix.NsecToTimespec(nanos)}
	return nanos, unix.UtimesNanoAt(unix.AT_FDCWD, path, times, unix.AT_SYMLINK_NOFOLLOW)
}

func (s *stamper) stampChildren(ctx context.Context, dir string, sum io.Writer) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if entry.Name() == ".git" {
			continue
		}
		nanos, err := s.stamp(ctx, filepath.Join(dir, entry.Name()), entry)
		if err != nil {
			return err
		}
		fmt.Fprintf(sum, "%q %d\n", entry.Name(), nanos)
	}
	return ctx.Err()
}

func (s *stamper) copyFile(w io.Writer, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	n, err := io.CopyBuffer(w, io.LimitReader(f, maxHashed), s.buffer)
	s.read += n
	return err
}
