package proxy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/service"
)

// The control protocol: one JSON request per connection, in packets on a Unix
// socket. Agents and proxies of different versions use it, so it may only grow.
const (
	opStatus = "status"
	opReload = "reload"
	opDrain  = "drain"
	// opCredentials reloads cloudFile.
	opCredentials = "credentials"
	opStop        = "stop"
	// opWatch is never answered. The connection ends with the process.
	opWatch = "watch"
	// opHandover is answered by one reply per listener, with its descriptor, and an
	// empty one. The successor then sends opRetire on the same connection.
	opHandover = "handover"
	opRetire   = "retire"

	maxPacket   = 64 << 10
	maxWarnings = 20
)

type request struct {
	Op       string
	Instance service.InstanceID `json:",omitempty"`
}

type reply struct {
	Error    string   `json:",omitempty"`
	Status   *status  `json:",omitempty"`
	Warnings []string `json:",omitempty"`
	Listener string   `json:",omitempty"` // address
}

type status struct {
	Setup       setup
	Ports       ports
	Fingerprint string
}

// withShortPath calls use with a path of a file in dir that fits in a socket address, however long dir is.
func withShortPath(dir, name string, use func(addr *net.UnixAddr) error) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	return use(&net.UnixAddr{Net: "unixpacket", Name: fmt.Sprintf("/proc/self/fd/%d/%s", d.Fd(), name)})
}

// controlConn is either end of a control connection. It closes when its context ends.
type controlConn struct {
	*net.UnixConn
	unwatch func() bool
}

func newControlConn(ctx context.Context, conn *net.UnixConn) *controlConn {
	return &controlConn{conn, context.AfterFunc(ctx, func() { _ = conn.Close() })}
}

func dialControl(ctx context.Context, dir string) (c *controlConn, err error) {
	err = withShortPath(dir, socketFile, func(addr *net.UnixAddr) error {
		conn, err := net.DialUnix(addr.Net, nil, addr)
		if err == nil {
			c = newControlConn(ctx, conn)
		}
		return err
	})
	return c, err
}

// notRunning reports whether an error means that there is no proxy, or that it has just exited.
func notRunning(err error) bool {
	for _, cause := range []error{unix.ENOENT, unix.ECONNREFUSED, unix.ECONNRESET, unix.EPIPE, io.EOF} {
		if errors.Is(err, cause) {
			return true
		}
	}
	return false
}

func (c *controlConn) Close() error {
	c.unwatch()
	return c.UnixConn.Close()
}

// send writes a message, and with it the descriptor of socket if that is not nil.
func (c *controlConn) send(message any, socket syscall.Conn) error {
	data, err := json.Marshal(message)
	if err != nil {
		return err
	}
	if socket == nil {
		_, err = c.Write(data)
		return err
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}
	controlErr := raw.Control(func(fd uintptr) { _, _, err = c.WriteMsgUnix(data, unix.UnixRights(int(fd)), nil) })
	return errors.Join(controlErr, err)
}

// receive reads a message, and returns the descriptor that came with it or nil.
func (c *controlConn) receive(message any) (*os.File, error) {
	data, oob := make([]byte, maxPacket), make([]byte, unix.CmsgSpace(4))
	n, oobn, _, _, err := c.ReadMsgUnix(data, oob)
	if err != nil {
		return nil, err
	}
	var file *os.File
	if messages, err := unix.ParseSocketControlMessage(oob[:oobn]); err == nil && len(messages) > 0 {
		if fds, err := unix.ParseUnixRights(&messages[0]); err == nil && len(fds) > 0 {
			file = os.NewFile(uintptr(fds[0]), "listener")
		}
	}
	return file, json.Unmarshal(data[:n], message)
}

// pid returns the process that listens at the other end.
func (c *controlConn) pid() (int, error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return 0, err
	}
	var cred *unix.Ucred
	controlErr := raw.Control(func(fd uintptr) { cred, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) })
	if err = errors.Join(controlErr, err); err != nil {
		return 0, err
	}
	return int(cred.Pid), nil
}

// ask sends one request to the proxy in dir.
func ask(ctx context.Context, dir string, req request) (reply, error) {
	var r reply
	conn, err := dialControl(ctx, dir)
	if err != nil {
		return r, err
	}
	defer conn.Close()
	if err = conn.send(req, nil); err == nil {
		_, err = conn.receive(&r)
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return r, ctx.Err()
	case r.Error != "":
		return r, errors.New(r.Error)
	}
	return r, err
}
