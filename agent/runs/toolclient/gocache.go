package toolclient

import (
	"bufio"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// GoVerb makes the init a GOCACHEPROG. The arguments of ServeGo follow.
const GoVerb = "gocache"

// LintVerb is GoVerb for golangci-lint. All its entries are results, because its keys do not cover its plugins.
const LintVerb = "lintcache"

const (
	// goConnections is how many requests of one go command are with the gateway at a time.
	goConnections = 8
	// gatewayTimeout is longer than the gateway waits for the bucket. After it, the command continues without the gateway.
	gatewayTimeout = 40 * time.Second
)

// goRequest and goResponse are the messages of cmd/go/internal/cacheprog.
type goRequest struct {
	ID                 int64
	Command            string
	ActionID, OutputID []byte
	ObjectID           []byte // OutputID before Go 1.24
	BodySize           int64
}

type goResponse struct {
	ID            int64
	Err           string    `json:",omitempty"`
	KnownCommands []string  `json:",omitempty"`
	Miss          bool      `json:",omitempty"`
	OutputID      []byte    `json:",omitempty"`
	Size          int64     `json:",omitempty"`
	Time          time.Time `json:",omitzero"`
	DiskPath      string    `json:",omitempty"`
}

// goCall is a request for the gateway.
type goCall struct {
	id int64
	Message
}

type goHelper struct {
	socket, hits, scratch string
	calls                 chan goCall
	lint                  bool
	hung                  atomic.Bool
	// own has this command's puts. The go command expects to read them back, whatever the gateway does.
	own map[[32]byte]Message

	mu  sync.Mutex
	out *json.Encoder
}

// ServeGo answers a go command until it closes its input. Any failure of the gateway is a miss.
func ServeGo(in io.Reader, out io.Writer, verb, socket, hits, scratch string) error {
	h := &goHelper{socket: socket, hits: hits, scratch: scratch, calls: make(chan goCall), own: map[[32]byte]Message{}, out: json.NewEncoder(out)}
	h.lint = verb == LintVerb
	// Without "close", the go command closes the input and waits for the end of the output.
	h.respond(goResponse{KnownCommands: []string{"get", "put"}})
	var workers sync.WaitGroup
	for range goConnections {
		workers.Go(h.work)
	}
	defer workers.Wait()
	defer close(h.calls)
	r := bufio.NewReaderSize(in, 64<<10)
	for {
		err := h.next(r)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("cannot read the go command's request: %w", err)
		}
	}
}

func (h *goHelper) respond(res goResponse) {
	h.mu.Lock()
	defer h.mu.Unlock()
	_ = h.out.Encode(res) // the go command has exited, so the input ends too
}

func (h *goHelper) respondHit(id int64, m Message, dir string) {
	h.respond(goResponse{ID: id, OutputID: m.Digest[:], Size: m.Size, Time: time.Unix(0, m.Written).UTC(), DiskPath: FileOf(dir, m.Digest)})
}

// next handles one line of the input.
func (h *goHelper) next(r *bufio.Reader) error {
	line, err := r.ReadSlice('\n')
	if err != nil || len(line) == 1 {
		return err
	}
	var req goRequest
	err = json.Unmarshal(line, &req)
	if err != nil {
		return err
	}
	m := Message{Kind: Get}
	copy(m.Key[:], req.ActionID)
	own, isOwn := h.own[m.Key]
	switch {
	case req.Command == "put":
		return h.put(r, req, m.Key)
	case req.Command != "get":
		h.respond(goResponse{ID: req.ID, Err: "unknown command"})
	case isOwn:
		h.respondHit(req.ID, own, h.scratch)
	default:
		h.calls <- goCall{req.ID, m}
	}
	return nil
}

// put answers as soon as the content is in a file of the step. The gateway gets a copy, never that file.
func (h *goHelper) put(r *bufio.Reader, req goRequest, key [32]byte) error {
	m := Message{Kind: Put, Key: key, Size: req.BodySize, Written: time.Now().UnixNano()}
	copy(m.Digest[:], req.ObjectID)
	copy(m.Digest[:], req.OutputID)
	body := &io.LimitedReader{R: r}
	if m.Size > 0 {
		body.N = int64(base64.StdEncoding.EncodedLen(int(m.Size)))
		_, err := r.ReadSlice('"')
		if err != nil {
			return err
		}
	}
	path := FileOf(h.scratch, m.Digest)
	_, failure := os.Stat(path)
	if failure != nil {
		failure = replaceFile(path, func(w io.Writer) error { return decodeBody(w, body) })
	}
	if m.Size > 0 {
		_, err := r.Discard(int(body.N) + len(`"`))
		if err != nil {
			return err
		}
	}
	if failure != nil {
		h.respond(goResponse{ID: req.ID, Err: failure.Error()})
		return nil
	}
	h.own[key] = m
	h.respond(goResponse{ID: req.ID, DiskPath: path})
	if h.lint || IsGoTestResult(path, m.Size) {
		m.Kind = PutResult
	}
	h.calls <- goCall{Message: m}
	return nil
}

// decodeBody decodes base64 in large pieces; base64.NewDecoder reads 1 KiB at a time.
func decodeBody(w io.Writer, body *io.LimitedReader) error {
	text := make([]byte, min(max(body.N, 0), 64<<10))
	var data []byte
	for body.N > 0 {
		n, err := io.ReadFull(body, text[:min(body.N, int64(len(text)))])
		if err == nil {
			data, err = base64.StdEncoding.AppendDecode(data[:0], text[:n])
		}
		if err == nil {
			_, err = w.Write(data)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// work passes calls to the gateway over one connection, which it opens again after an error.
func (h *goHelper) work() {
	var conn *net.UnixConn
	for call := range h.calls {
		if conn == nil {
			conn = h.connect() // nil is a miss
		}
		answer, err := h.exchange(conn, call.Message)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			h.hung.Store(true)
		}
		if err != nil && conn != nil {
			_ = conn.Close()
			conn = nil
		}
		switch {
		case call.Kind != Get:
		case err == nil && answer.Kind == Hit:
			h.respondHit(call.id, answer, h.hits)
		default:
			h.respond(goResponse{ID: call.id, Miss: true})
		}
	}
	if conn != nil {
		_ = conn.Close()
	}
}

func (h *goHelper) connect() *net.UnixConn {
	conn, err := dial(h.socket)
	if err != nil {
		return nil
	}
	observed := readObserved(h.scratch)
	if h.lint {
		observed["working directory"], _ = os.Getwd() // some versions store absolute paths under keys without them
	}
	err = sendObserved(conn, observed)
	if err != nil {
		_ = conn.Close()
		return nil
	}
	return conn
}

func (h *goHelper) exchange(conn *net.UnixConn, m Message) (Message, error) {
	if conn == nil || h.hung.Load() {
		return Message{}, net.ErrClosed
	}
	_ = conn.SetDeadline(time.Now().Add(gatewayTimeout)) // Send fails too
	err := m.Send(conn)
	if err != nil {
		return Message{}, err
	}
	if m.Size > 0 {
		f, err := os.Open(FileOf(h.scratch, m.Digest))
		if err != nil {
			return Message{}, err
		}
		defer f.Close()
		_, err = io.CopyN(conn, f, m.Size)
		if err != nil {
			return Message{}, err
		}
	}
	return Receive(conn)
}
