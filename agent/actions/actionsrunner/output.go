package actionsrunner

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

const (
	// maxLine is the length at which text without a line break is passed on. maxCommand is that of a command.
	maxLine    = 1 << 20
	maxCommand = 16 << 20
	// lineOverlap is the end of an overlong line that waits for the rest, because it may begin a masked value.
	lineOverlap = 4 << 10
	// holdTime is how long a line waits for a mask on the other stream, unless maxHeld bytes follow it sooner.
	holdTime = 100 * time.Millisecond
	maxHeld  = 256 << 10
)

// output passes the lines of a process to the log, and collects the commands that change the job's
// state. It is safe for concurrent use.
//
// Each stream has its own lines, so the order between the two is unknown. A mask therefore applies
// when it arrives, and a line is logged only after the other stream has been read.
type output struct {
	log            *jobLog
	stdout, stderr lineWriter

	mu        sync.Mutex
	held      []line
	heldBytes int
	scheduled bool // a timer will release the held lines
	// resume is the token of stop-commands while commands are off.
	resume   string
	commands []command
	finished bool
}

// line is one line of a process. Its command is nil for text, and while commands are off.
type line struct {
	text    string
	command *command
	arrived time.Time
}

func newOutput(log *jobLog) *output {
	o := &output{log: log}
	o.stdout.output = o
	o.stderr.output = o
	return o
}

// finish logs all that the process has written, and returns its commands. It does not wait for the
// end of a pipe, which a daemon may keep open. A daemon's later lines only reach the log and the masks.
func (o *output) finish() []command {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, w := range []*lineWriter{&o.stdout, &o.stderr} {
		w.catchUp()
		w.flush()
	}
	o.release(time.Now(), 0)
	o.finished = true
	return o.commands
}

// accept takes a complete line. Like the other unexported methods below, it needs the lock.
func (o *output) accept(text string) {
	l := line{text: text, arrived: time.Now()}
	c, isCommand := parseCommand(text)
	switch {
	case !isCommand:
	case o.resume != "":
		if strings.EqualFold(c.name, o.resume) {
			o.resume = ""
			return
		}
	case strings.EqualFold(c.name, "stop-commands"):
		o.resume = c.data
		return
	case strings.EqualFold(c.name, "add-mask"):
		o.log.hide(c.data)
		if o.log.onMask != nil {
			o.log.onMask(c.data)
		}
		return
	default:
		l.command = &c
	}
	o.held = append(o.held, l)
	o.heldBytes += len(text) + 1
}

// schedule arranges for the held lines to be logged.
func (o *output) schedule() {
	if o.heldBytes > maxHeld {
		o.release(time.Now(), maxHeld)
	}
	if o.scheduled || len(o.held) == 0 {
		return
	}
	o.scheduled = true
	time.AfterFunc(holdTime, func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.scheduled = false
		o.release(time.Now().Add(-holdTime), 0)
		o.schedule()
	})
}

// release logs the lines that had arrived by a time, and that at least keep bytes have followed.
func (o *output) release(until time.Time, keep int) {
	o.stdout.catchUp()
	o.stderr.catchUp()
	for len(o.held) > 0 && !o.held[0].arrived.After(until) {
		l := o.held[0]
		following := o.heldBytes - len(l.text) - 1
		if following < keep {
			return
		}
		o.held = o.held[1:]
		o.heldBytes = following
		o.log.output(l)
		if l.command != nil && l.command.changesState() && !o.finished {
			o.commands = append(o.commands, *l.command)
		}
	}
}

// lineWriter splits one stream into lines. As on GitHub, a line ends at \n, \r or \r\n.
type lineWriter struct {
	output      *output
	pipe        syscall.RawConn // nil for a process in a container
	partial     []byte
	afterReturn bool
}

// Write implements io.Writer.
func (w *lineWriter) Write(data []byte) (int, error) {
	w.output.mu.Lock()
	defer w.output.mu.Unlock()
	w.split(data)
	w.output.schedule()
	return len(data), nil
}

func (w *lineWriter) split(data []byte) {
	for {
		end := bytes.IndexAny(data, "\r\n")
		if end < 0 {
			break
		}
		w.partial = append(w.partial, data[:end]...)
		if len(w.partial) == 0 && data[end] == '\n' && !w.afterReturn {
			w.output.accept("")
		}
		// A \r alone only returns the cursor, and makes no empty line.
		w.afterReturn = data[end] == '\r' && (len(w.partial) > 0 || w.afterReturn)
		w.flush()
		data = data[end+1:]
	}
	w.partial = append(w.partial, data...)
	if len(w.partial) >= maxLine {
		w.breakLine()
	}
}

// breakLine passes on the start of an overlong line without cutting a masked value in two.
func (w *lineWriter) breakLine() {
	if len(w.partial) < maxCommand && looksLikeCommand(string(w.partial[:lineOverlap])) {
		return
	}
	text := w.output.log.masks().String(string(w.partial))
	end := max(len(text)-lineOverlap, 0)
	w.output.accept(text[:end])
	w.partial = append(w.partial[:0], text[end:]...)
}

func (w *lineWriter) flush() {
	if len(w.partial) > 0 {
		w.output.accept(string(w.partial))
		w.partial = w.partial[:0]
	}
}

// catchUp reads what the stream's pipe holds now.
func (w *lineWriter) catchUp() {
	if w.pipe != nil {
		_ = w.pipe.Control(func(fd uintptr) { _, _ = w.read(int(fd)) }) // a closed pipe holds nothing
	}
}

// read empties a pipe without blocking.
func (w *lineWriter) read(fd int) (int, error) {
	size, _ := unix.IoctlGetInt(fd, unix.TIOCINQ) // Read reports a bad descriptor
	data := make([]byte, max(size, 1))
	n, err := unix.Read(fd, data)
	w.split(data[:max(n, 0)])
	return n, err
}

// openPipe returns a pipe that leads to the stream. It takes the lock. The caller closes the pipe.
func (w *lineWriter) openPipe() (*os.File, error) {
	reader, writer, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	pipe, err := reader.SyscallConn()
	if err != nil {
		return nil, errors.Join(err, reader.Close(), writer.Close())
	}
	o := w.output
	o.mu.Lock()
	defer o.mu.Unlock()
	w.pipe = pipe
	var g errgroup.Group
	g.Go(func() error {
		defer reader.Close()
		return pipe.Read(w.follow)
	})
	return writer, nil
}

// follow reads a pipe until it is empty, and reports whether it has ended. It takes the lock.
func (w *lineWriter) follow(fd uintptr) (ended bool) {
	for {
		w.output.mu.Lock()
		n, err := w.read(int(fd))
		if n == 0 {
			w.flush()
		}
		w.output.schedule()
		w.output.mu.Unlock()
		if n <= 0 {
			return !errors.Is(err, unix.EAGAIN)
		}
	}
}
