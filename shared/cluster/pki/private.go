package pki

// WritePrivate replaces a file that holds secrets in one step: mode 0600, and
// after a crash it has the old or the new content. Its folder must be there.
func WritePrivate(path string, data []byte) error { return writePrivate(path, data) }

// ReadPrivate reads a file that holds secrets, and refuses one that others can read.
func ReadPrivate(path string) ([]byte, error) { return readPrivate(path) }
