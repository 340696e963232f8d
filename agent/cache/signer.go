package cache

import "hash"

// signer computes an archive's signature concurrently with the file operations. Without SHA instructions in
// the CPU, hashing takes a third of a restore.
type signer struct {
	mac     hash.Hash
	filling []byte
	// spare delivers the other buffer once it is hashed.
	spare chan []byte
}

const signerBuffer = 2 << 20

func newSigner(mac hash.Hash) *signer {
	s := &signer{mac: mac, filling: make([]byte, 0, signerBuffer), spare: make(chan []byte, 1)}
	s.spare <- make([]byte, 0, signerBuffer)
	return s
}

func (s *signer) Write(p []byte) (int, error) {
	if len(s.filling)+len(p) > signerBuffer {
		s.flush()
	}
	s.filling = append(s.filling, p...)
	return len(p), nil
}

func (s *signer) flush() {
	full := s.filling
	s.filling = <-s.spare
	go func() {
		s.mac.Write(full)
		s.spare <- full[:0]
	}()
}

// sum returns the signature of everything written so far.
func (s *signer) sum() []byte {
	s.flush()
	hashed := <-s.spare
	s.spare <- hashed
	return s.mac.Sum(nil)
}
