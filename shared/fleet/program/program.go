// Package program is the executable that runs here, for those who are to run the
// same: its hash and its bytes.
package program

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"runtime"
	"sync"
)

// Platform is what the program runs on, as "linux/amd64".
const Platform = runtime.GOOS + "/" + runtime.GOARCH

// self is what runs, also when its file was replaced or deleted since.
const self = "/proc/self/exe"

// Open opens the program.
func Open() (*os.File, error) {
	f, err := os.Open(self)
	if err != nil {
		return nil, fmt.Errorf("cannot read the running binary: %w", err)
	}
	return f, nil
}

// Sum returns the hex sha256 of the program, which is read once.
func Sum() (string, error) { return sum() }

var sum = sync.OnceValues(func() (string, error) { return SumOf(self) })

// SumOf returns the hex sha256 of a file.
func SumOf(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", fmt.Errorf("cannot read a binary: %w", err)
	}
	defer f.Close()
	h := sha256.New()
	if _, err := io.Copy(h, f); err != nil {
		return "", fmt.Errorf("cannot read the binary %s: %w", path, err)
	}
	return hex.EncodeToString(h.Sum(nil)), nil
}
