package volumesync

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"path"

	"golang.org/x/sys/unix"
)

// tool is the state of Serve.
type tool struct {
	sender   *sender
	receiver *receiver
	spool    spool
}

// Serve answers the calls of a Client about a directory, until its input ends. Capture writes to the directory scratch.
func Serve(root, scratch string, stdin io.Reader, stdout io.Writer) error {
	in := bufio.NewReaderSize(stdin, bufferSize)
	frames := frameWriter{stdout}
	output := bufio.NewWriterSize(frames, bufferSize)
	t := &tool{sender: newSender(root), receiver: newReceiver(root), spool: spool{dir: scratch, out: output}}
	for {
		if _, err := in.Peek(1); errors.Is(err, io.EOF) {
			return nil
		}
		var req Request
		if err := readMessage(in, &req); err != nil {
			return err
		}
		input := &frameReader{r: in}
		reply, err := t.handle(req, input, output)
		if errno, ok := errors.AsType[unix.Errno](err); ok {
			err = errno
		}
		if err != nil {
			reply.Error = err.Error()
		}
		if err := errors.Join(output.Flush(), frames.end(), writeMessage(stdout, reply)); err != nil {
			return err
		}
		if _, err := io.Copy(io.Discard, input); err != nil {
			return err
		}
	}
}

func (t *tool) handle(req Request, input io.Reader, output io.Writer) (Reply, error) {
	switch req.Op {
	case Send:
		t.sender.patches = req.Patches
		return Reply{}, t.sender.pass(output, req.SkipBusy)
	case Compare:
		return t.sender.compare()
	case Capture:
		buffered := bufio.NewWriterSize(&t.spool, bufferSize)
		err := t.sender.pass(buffered, false)
		return Reply{}, errors.Join(err, buffered.Flush())
	case Flush:
		return Reply{}, t.spool.flush()
	case Receive:
		err := t.receiver.receive(input)
		return Reply{Lost: t.receiver.lost}, err
	case Inspect:
		return inspect(t.sender.root)
	case Kill:
		return Reply{}, killMarked(req.Variable)
	}
	return Reply{}, fmt.Errorf("unknown request %q", req.Op)
}

// spoolReserve is the disk space that a spool leaves to the service.
const spoolReserve = 256 << 20

// spool holds output in a temporary file, so that a pause does not wait for the network. Without space, it passes it on.
type spool struct {
	dir    string
	out    io.Writer
	file   *os.File
	size   int64
	bypass bool
}

func (s *spool) Write(p []byte) (int, error) {
	if !s.bypass && s.store(p) == nil {
		s.size += int64(len(p))
		return len(p), nil
	}
	s.bypass = true
	if err := s.flush(); err != nil {
		return 0, err
	}
	return s.out.Write(p)
}

func (s *spool) store(p []byte) error {
	free, err := freeSpace(s.dir)
	if err != nil || free < spoolReserve {
		return unix.ENOSPC
	}
	if s.file == nil {
		s.file, err = os.CreateTemp(s.dir, "spool")
		if err != nil {
			return err
		}
	}
	_, err = s.file.Write(p)
	return err
}

func (s *spool) flush() error {
	if s.file == nil {
		return nil
	}
	_, err := io.Copy(s.out, io.NewSectionReader(s.file, 0, s.size))
	err = errors.Join(err, s.file.Close(), os.Remove(s.file.Name()))
	s.file = nil
	s.size = 0
	return err
}

func freeSpace(dir string) (int64, error) {
	var st unix.Statfs_t
	err := unix.Statfs(dir, &st)
	return int64(st.Bavail) * st.Bsize, err
}

const maxSQLiteFiles = 100

func inspect(root string) (reply Reply, err error) {
	files, err := scan(root)
	if err != nil {
		return reply, err
	}
	for _, f := range files {
		if f.kind() != unix.S_IFREG {
			continue
		}
		reply.Bytes += f.size
		hasPages := f.size > 0 && f.size%512 == 0
		if hasPages && len(reply.SQLite) < maxSQLiteFiles && startsWith(path.Join(root, f.name), "SQLite format 3\x00") {
			reply.SQLite = append(reply.SQLite, f.name)
		}
	}
	reply.Free, err = freeSpace(root)
	return reply, err
}

func startsWith(name, magic string) bool {
	f, err := os.Open(name)
	if err != nil {
		return false
	}
	defer f.Close()
	start := make([]byte, len(magic))
	_, err = io.ReadFull(f, start)
	return err == nil && string(start) == magic
}
