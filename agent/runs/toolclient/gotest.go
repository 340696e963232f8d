package toolclient

import (
	"bytes"
	"os"
)

// IsGoTestResult reports whether a file of Go's cache comes from running a test: the list of the test's inputs,
// its output or its coverage profile. Keys do not show that, so it looks for what cmd/go/internal/test
// requires of such entries. It is also true for a file that cannot be read.
func IsGoTestResult(path string, size int64) bool {
	if size == 0 {
		return false
	}
	f, err := os.Open(path)
	if err != nil {
		return true
	}
	defer f.Close()
	head := make([]byte, min(size, 32))
	_, err = f.ReadAt(head, 0)
	switch {
	case err != nil, bytes.HasPrefix(head, []byte("# test log\n")), bytes.HasPrefix(head, []byte("mode: ")):
		return true
	case bytes.HasPrefix(head, []byte("!<arch>\n__.PKGDEF")):
		return false
	}
	// With -coverpkg, the last line of a test's output repeats an argument, which Linux limits to 128 KiB.
	tail := make([]byte, min(size, 256<<10))
	_, err = f.ReadAt(tail, size-int64(len(tail)))
	lastLine := tail[bytes.LastIndexByte(tail[:len(tail)-1], '\n')+1:]
	return err != nil || bytes.Contains(lastLine, []byte("ok  \t"))
}
