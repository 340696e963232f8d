package secrets

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"sync"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/ci"
)

const keyFileHeader = "# Slipway wrapping keys, one \"ID BASE64\" a line. Back this file up apart from snapshots.\n"

// keyFile is this coordinator's copy of the wrapping keys.
type keyFile struct {
	path string

	mu   sync.Mutex
	keys map[string][]byte // by ID, as last read
}

func wrappingKeyID(key []byte) string {
	sum := sha256.Sum256(append([]byte("slipway wrapping key\x00"), key...))
	return hex.EncodeToString(sum[:8])
}

// get returns a key, or nil. It reads the file again before it gives up, so a
// restored file takes effect without a restart.
func (f *keyFile) get(id string) ([]byte, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.keys[id] == nil {
		if _, err := f.load(); err != nil {
			return nil, err
		}
	}
	return f.keys[id], nil
}

// add returns once the key is on disk.
func (f *keyFile) add(key []byte) error {
	if len(key) != keySize {
		return ci.Errorf(ci.Invalid, "a wrapping key has %d bytes, not %d", keySize, len(key))
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	text, err := f.load()
	id := wrappingKeyID(key)
	if err != nil || f.keys[id] != nil {
		return err
	}
	if text == "" {
		text = keyFileHeader
	}
	text = fmt.Sprintf("%s\n%s %s\n", strings.TrimRight(text, "\r\n"), id, base64.StdEncoding.EncodeToString(key))
	if err := atomicfile.Write(f.path, []byte(text), 0o600); err != nil {
		return ci.Errorf(ci.Unavailable, "cannot save the wrapping key: %w", err)
	}
	f.keys[id] = key
	return nil
}

func (f *keyFile) load() (string, error) {
	raw, err := os.ReadFile(f.path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", ci.Errorf(ci.Unavailable, "cannot read the wrapping keys: %w", err)
	}
	keys, err := parseKeyFile(string(raw))
	if err != nil {
		return "", ci.Errorf(ci.Unavailable, "%s:%w", f.path, err)
	}
	f.keys = keys
	return string(raw), nil
}

// parseKeyFile returns the keys by ID. An error starts with the line number and
// never quotes the line.
func parseKeyFile(text string) (map[string][]byte, error) {
	keys := map[string][]byte{}
	for i, line := range strings.Split(strings.TrimPrefix(text, "\ufeff"), "\n") {
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		key, err := base64.StdEncoding.DecodeString(fields[len(fields)-1])
		if len(fields) != 2 || err != nil || len(key) != keySize || wrappingKeyID(key) != fields[0] {
			return nil, fmt.Errorf("%d: the line is not a key ID followed by its key; restore it from a backup or remove it", i+1)
		}
		keys[fields[0]] = key
	}
	return keys, nil
}
