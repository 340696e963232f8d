package proxy

import "sync"

// A response keeps its buffer until it ends. One of unknown length may be a stream that stays open for days, so it gets a small one.
const (
	smallBuffer = 32 << 10
	largeBuffer = 64 << 10
)

var (
	smallBuffers = sync.Pool{New: func() any { return new([smallBuffer]byte) }}
	largeBuffers = sync.Pool{New: func() any { return new([largeBuffer]byte) }}
)

// Get implements httputil.BufferPool. It returns the buffer with which the response is copied.
func (r *relay) Get() []byte {
	if r.left > smallBuffer {
		return largeBuffers.Get().(*[largeBuffer]byte)[:]
	}
	return smallBuffers.Get().(*[smallBuffer]byte)[:]
}

// Put implements httputil.BufferPool.
func (r *relay) Put(b []byte) {
	if len(b) == largeBuffer {
		largeBuffers.Put((*[largeBuffer]byte)(b))
		return
	}
	smallBuffers.Put((*[smallBuffer]byte)(b))
}
