package versionstore

import (
	"hash"
	"sync"
)

// signer computes an archive's signature concurrently with the file operations. Without SHA instructions in
// the CPU, hashing takes a quarter of a restore.
type signer struct {
	mac hash.Hash
	// One buffer is filled while the other is hashed.
	filling, full []byte
	hashing       sync.WaitGroup
}

const signerBuffer = 2 << 20

func newSigner(mac hash.Hash) *signer {
	return &signer{mac: mac, filling: make([]byte, 0, signerBuffer), full: make([]byte, 0, signerBuffer)}
}

func (s *signer) Write(p []byte) (int, error) {
	if len(s.filling)+len(p) > signerBuffer {
		s.flush()
	}
	s.filling = append(s.filling, p...)
	return len(p), nil
}

func (s *signer) flush() {
	s.hashing.Wait()
	s.filling, s.full = s.full[:0], s.filling
	s.hashing.Go(func() { s.mac.Write(s.full) })
}

// sum returns the signature of everything written so far.
func (s *signer) sum() []byte {
	s.flush()
	s.hashing.Wait()
	return s.mac.Sum(nil)
}
