package stepshell

import (
	"cmp"
	"io"
	"math"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// streams has both ends of a command's standard input, output and error. A parent's end is nil if the stream has none of its own.
type streams struct{ parent, child [3]*os.File }

func closeAll(files []*os.File) {
	for _, f := range files {
		_ = f.Close() // it may be nil or repeated
	}
}

func openStreams(c Command) (*streams, error) {
	if c.Terminal != nil {
		return openTerminal(*c.Terminal)
	}
	s := &streams{}
	var errs [3]error
	s.child[0], s.parent[0], errs[0] = os.Pipe()
	s.parent[1], s.child[1], errs[1] = os.Pipe()
	s.child[2] = s.child[1] // one pipe keeps the order of lines
	if c.Err != c.Out {
		s.parent[2], s.child[2], errs[2] = os.Pipe()
	}
	err := cmp.Or(errs[:]...)
	if err != nil {
		closeAll(append(s.parent[:], s.child[:]...))
		return nil, err
	}
	return s, nil
}

func openTerminal(size Size) (*streams, error) {
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		return nil, err
	}
	var device *os.File
	err = control(master, func(fd int) error {
		number, err := unix.IoctlGetUint32(fd, unix.TIOCGPTN)
		err = cmp.Or(err, unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0))
		if err != nil {
			return err
		}
		device, err = os.OpenFile("/dev/pts/"+strconv.Itoa(int(number)), os.O_RDWR|unix.O_NOCTTY, 0)
		return err
	})
	if err != nil {
		_ = master.Close()
		return nil, err
	}
	setSize(master, size)
	return &streams{parent: [3]*os.File{master, master}, child: [3]*os.File{device, device, device}}, nil
}

func setSize(master *os.File, size Size) {
	window := &unix.Winsize{Row: uint16(min(size.Rows, math.MaxUint16)), Col: uint16(min(size.Columns, math.MaxUint16))}
	_ = control(master, func(fd int) error { return unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, window) }) // fails only once it is closed
}

// control calls use with the descriptor of f. Unlike f.Fd, it leaves f non-blocking.
func control(f *os.File, use func(fd int) error) error {
	raw, err := f.SyscallConn()
	if err != nil {
		return err
	}
	closed := raw.Control(func(fd uintptr) { err = use(int(fd)) })
	return cmp.Or(closed, err)
}

// buffered reads what a non-blocking file has, and does not wait for more.
type buffered struct{ file *os.File }

func (b buffered) Read(data []byte) (n int, err error) {
	err = control(b.file, func(fd int) error {
		n, err = unix.Read(fd, data)
		return err
	})
	if n <= 0 {
		return 0, cmp.Or(err, io.EOF)
	}
	return n, nil
}
