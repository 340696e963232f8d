// Package toolclient is the part of tool caches that runs inside a step: the tools' settings, a relay from
// loopback to the gateway, and Go's GOCACHEPROG. It is linked into the init, so it avoids net/http.
package toolclient

import (
	"encoding/binary"
	"encoding/hex"
	"io"
	"path/filepath"
)

const (
	// Variable passes a Config in JSON from the agent to the init.
	Variable = "SLIPWAY_TOOL_CACHE"
	// GoSocket is the gateway's socket for Go, in Config.Sockets.
	GoSocket = "go.sock"
	// HTTPSocket is the one for the other tools.
	HTTPSocket = "cache.sock"
)

// Config has paths as the step sees them.
type Config struct {
	Tools   []string
	Sockets string
	// Token starts the path of each HTTP request, because other users can reach a host's loopback.
	Token string
	// Hits is where the gateway puts the files of Go's hits. Scratch is a directory that the step can create.
	Hits, Scratch string
	// OwnHome says that the home directory ends with the step.
	OwnHome bool
	// GradleScript comes from the agent, to keep the init small.
	GradleScript string `json:",omitempty"`
}

// FileOf returns the file of some content in Config.Hits or Config.Scratch.
func FileOf(dir string, digest [32]byte) string {
	return filepath.Join(dir, hex.EncodeToString(digest[:]))
}

// The kinds of messages.
const (
	Get       = 'g' // answered with Hit or Done
	Put       = 'p' // followed by the content, and answered with Done
	PutResult = 'r' // a Put of a test's result
	Hit       = 'h'
	Done      = 'd'
)

// Message is a request or a response on GoSocket. After an upgrade, the two sides may be of different builds.
type Message struct {
	Kind        byte
	Key, Digest [32]byte
	Size        int64
	Written     int64 // Unix nanoseconds
}

const messageSize = 1 + 32 + 32 + 8 + 8

// Send writes the message.
func (m Message) Send(w io.Writer) error {
	b := [messageSize]byte{m.Kind}
	copy(b[1:], m.Key[:])
	copy(b[33:], m.Digest[:])
	binary.BigEndian.PutUint64(b[65:], uint64(m.Size))
	binary.BigEndian.PutUint64(b[73:], uint64(m.Written))
	_, err := w.Write(b[:])
	return err
}

// Receive reads a message.
func Receive(r io.Reader) (Message, error) {
	var b [messageSize]byte
	_, err := io.ReadFull(r, b[:])
	return Message{
		Kind: b[0], Key: [32]byte(b[1:]), Digest: [32]byte(b[33:]),
		Size: int64(binary.BigEndian.Uint64(b[65:])), Written: int64(binary.BigEndian.Uint64(b[73:])),
	}, err
}
