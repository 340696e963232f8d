// Package descriptors keeps a coordinator's API reachable when the process has run out of file descriptors, so that
// `slipway cluster status` can name that cause.
package descriptors

import (
	"errors"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

const (
	reserved = 16
	// memory is how long a shortage is reported after the last failed accept.
	memory = time.Minute
)

// Listener holds spare descriptors, and gives them up for connections that it could not accept otherwise.
type Listener struct {
	net.Listener

	mu       sync.Mutex
	spare    []*os.File
	closed   bool
	lastMiss time.Time
}

// Reserve wraps a listener.
func Reserve(inner net.Listener) *Listener {
	l := &Listener{Listener: inner}
	l.refill()
	return l
}

// Accept implements net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	l.refill()
	for {
		conn, err := l.Listener.Accept()
		if !isShortage(err) || !l.release() {
			return conn, err
		}
	}
}

// Close implements net.Listener.
func (l *Listener) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, file := range l.spare {
		_ = file.Close() // nothing was written
	}
	l.spare, l.closed = nil, true
	return l.Listener.Close()
}

// Exhausted reports whether the process has no free descriptor, or recently had none for a connection.
func (l *Listener) Exhausted() bool {
	file, err := os.Open(os.DevNull)
	if err == nil {
		_ = file.Close() // nothing was written
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return isShortage(err) || time.Since(l.lastMiss) < memory
}

func isShortage(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

func (l *Listener) refill() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for !l.closed && len(l.spare) < reserved {
		file, err := os.Open(os.DevNull)
		if err != nil {
			return
		}
		l.spare = append(l.spare, file)
	}
}

// release closes a spare descriptor. It returns false if there is none.
func (l *Listener) release() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastMiss = time.Now()
	if len(l.spare) == 0 {
		return false
	}
	_ = l.spare[0].Close() // nothing was written
	l.spare = l.spare[1:]
	return true
}
