package volumesync

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"sync"
)

// Verb is the argument with which the slipway binary serves requests about a directory on its standard streams.
// An agent runs it in a container, so that it has the user IDs of containers and can reach nothing but the volume.
const Verb = "volume-tool"

// Op is what a Request asks for.
type Op string

// The requests.
const (
	Send    Op = "send"    // returns a pass
	Compare Op = "compare" // sets Changed, Unsettled and Bytes
	Capture Op = "capture" // reads a pass into a temporary file; on a full disk, it returns the pass
	Flush   Op = "flush"   // returns what Capture has read
	Receive Op = "receive" // applies its input, and sets Lost
	Inspect Op = "inspect" // sets Free, Bytes and SQLite
	Kill    Op = "kill"    // ends the processes that have Variable in their environment, and their descendants
)

// Request is a call of the tool.
type Request struct {
	Op Op
	// Patches must be the same in all passes.
	Patches  bool
	SkipBusy bool
	Variable string // NAME=VALUE
}

// Reply is the result of a Request.
type Reply struct {
	// Error never names a file, because all members of a tenant read it.
	Error string
	// Unsettled says that a file was read so soon after a write that another could have gone unnoticed.
	Changed, Unsettled bool
	Bytes, Free        int64
	// Lost counts the extended attributes and device files that could not be created.
	Lost int
	// SQLite has the names of the first SQLite databases.
	SQLite []string
}

// On the wire, a call is a request, its input, its output and a reply. Each is a series of
// frames that start with their length, and ends with an empty frame.

const maxMessage = 1 << 20

type frameWriter struct{ w io.Writer }

func (f frameWriter) Write(p []byte) (int, error) {
	for frame := range slices.Chunk(p, bufferSize) {
		if err := binary.Write(f.w, binary.BigEndian, uint32(len(frame))); err != nil {
			return 0, err
		}
		if _, err := f.w.Write(frame); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

func (f frameWriter) end() error { return binary.Write(f.w, binary.BigEndian, uint32(0)) }

type frameReader struct {
	r     io.Reader
	left  uint32
	ended bool
}

func (f *frameReader) Read(p []byte) (n int, err error) {
	if f.left == 0 && !f.ended {
		err = binary.Read(f.r, binary.BigEndian, &f.left)
		f.ended = err == nil && f.left == 0
	}
	if f.ended {
		return 0, io.EOF
	}
	if err == nil {
		n, err = f.r.Read(p[:min(len(p), int(f.left))])
		f.left -= uint32(n)
	}
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

func writeMessage(w io.Writer, message any) error {
	frames := frameWriter{w}
	if err := json.NewEncoder(frames).Encode(message); err != nil {
		return err
	}
	return frames.end()
}

func readMessage(r io.Reader, message any) error {
	data, err := io.ReadAll(io.LimitReader(&frameReader{r: r}, maxMessage))
	if err != nil {
		return err
	}
	return json.Unmarshal(data, message)
}

// Client calls a tool. It cannot be used after an error.
type Client struct {
	Stdin  io.Writer
	Stdout io.Reader
	// Abort makes pending calls of Stdin and Stdout fail.
	Abort func()
}

// Call makes one request. input and output may be nil.
func (c *Client) Call(req Request, input func(io.Writer) error, output io.Writer) (Reply, error) {
	// The first failure is the cause of the other side's.
	var cause error
	var once sync.Once
	fail := func(err error) {
		if err != nil {
			once.Do(func() { cause = err })
			c.Abort()
		}
	}
	var wg sync.WaitGroup
	wg.Go(func() { fail(c.request(req, input)) })
	reply, err := c.reply(output)
	fail(err)
	wg.Wait()
	return reply, cause
}

func (c *Client) request(req Request, input func(io.Writer) error) error {
	if err := writeMessage(c.Stdin, req); err != nil {
		return err
	}
	frames := frameWriter{c.Stdin}
	if input == nil {
		return frames.end()
	}
	buffered := bufio.NewWriterSize(frames, bufferSize)
	if err := input(buffered); err != nil {
		return err
	}
	if err := buffered.Flush(); err != nil {
		return err
	}
	return frames.end()
}

func (c *Client) reply(output io.Writer) (reply Reply, err error) {
	if output == nil {
		output = io.Discard
	}
	if _, err := io.Copy(output, &frameReader{r: c.Stdout}); err != nil {
		return reply, err
	}
	err = readMessage(c.Stdout, &reply)
	if reply.Error != "" {
		err = errors.New(reply.Error)
	}
	return reply, err
}

// End writes the end of an archive, which passes lack.
func End(w io.Writer) error {
	_, err := w.Write(make([]byte, 1024))
	return err
}
