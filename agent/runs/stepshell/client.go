package stepshell

import (
	"bufio"
	"cmp"
	"encoding/json"
	"io"
	"net"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// requestTimeout bounds the transfer of a request.
const requestTimeout = 10 * time.Second

// descriptorPath names an open file within the length limit of a socket's address.
func descriptorPath(fd int) string { return "/proc/self/fd/" + strconv.Itoa(fd) }

// dial follows no link, because the step can replace its socket by one to any socket of the host.
func (c Config) dial() (*net.UnixConn, error) {
	fd, err := unix.Open(filepath.Join(c.Dir, socketName), unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer func() { _ = unix.Close(fd) }()
	var stat unix.Stat_t
	err = unix.Fstat(fd, &stat)
	if err != nil || stat.Mode&unix.S_IFMT != unix.S_IFSOCK {
		return nil, cmp.Or(err, error(unix.ENOTSOCK))
	}
	return net.DialUnix("unix", nil, &net.UnixAddr{Name: descriptorPath(fd), Net: "unix"})
}

// Ping returns nil if the step's server listens.
func (c Config) Ping() error {
	conn, err := c.dial()
	if err != nil {
		return err
	}
	return conn.Close()
}

// Open sends a request. Closing the connection ends its command.
func (c Config) Open(req Request) (*net.UnixConn, error) {
	conn, err := c.dial()
	if err != nil {
		return nil, err
	}
	req.Token = c.Token
	_ = conn.SetWriteDeadline(time.Now().Add(requestTimeout)) // the write reports a closed connection
	err = json.NewEncoder(conn).Encode(req)
	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	return conn, nil
}

// Resize changes the terminal of a session, unless that has ended.
func (c Config) Resize(session string, size Size) {
	conn, err := c.Open(Request{Session: session, Terminal: &size, Resize: true})
	if err == nil {
		_ = conn.Close()
	}
}

// ReadFrames calls each for the frames before the exit code, which it returns.
func ReadFrames(conn io.Reader, each func(Frame) error) (exitCode int, _ error) {
	lines := bufio.NewScanner(conn)
	lines.Buffer(nil, maxLine)
	for lines.Scan() {
		var f Frame
		err := json.Unmarshal(lines.Bytes(), &f)
		if err != nil {
			return 0, err
		}
		if f.ExitCode != nil {
			return *f.ExitCode, nil
		}
		err = each(f)
		if err != nil {
			return 0, err
		}
	}
	return 0, cmp.Or(lines.Err(), io.ErrUnexpectedEOF)
}
