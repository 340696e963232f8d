package dockerproxy

import (
	"bufio"
	"context"
	"errors"
	"io"
	"regexp"
	"strings"

	"golang.org/x/net/http2"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/encoding/protowire"
)

// solvePath matches the gRPC tunnel from buildx (`docker build` in newer clients) to BuildKit. Image names are in the
// gRPC calls instead of the URL.
var solvePath = regexp.MustCompile(`^(/v[0-9.]+)?/grpc$`)

const (
	maxFrame = 1 << 20   // bytes; the engine's own limit
	maxCall  = 256 << 10 // bytes; a Solve call has a few thousand
)

// sendCalls is like copyStream, but also records the image names in calls to BuildKit.
func (p *Proxy) sendCalls(ctx context.Context, to io.Writer, ahead *bufio.Reader, from io.Reader) error {
	calls, copied := io.Pipe()
	var g errgroup.Group
	g.Go(func() error { p.noteSolves(ctx, calls); return nil })
	err := copyStream(io.MultiWriter(syncWriter{copied}, to), ahead, from)
	return errors.Join(err, copied.Close(), g.Wait())
}

// syncWriter blocks each write until the pipe's reader has processed it, so that names are recorded before a build
// starts.
type syncWriter struct{ *io.PipeWriter }

// Write implements io.Writer.
func (w syncWriter) Write(b []byte) (int, error) {
	n, err := w.PipeWriter.Write(b)
	if err == nil {
		_, err = w.PipeWriter.Write(nil) // returns when the reader reads again
	}
	return n, err
}

// noteSolves records the names of the images to build from a client's HTTP/2 stream to BuildKit. Parse errors are
// ignored: the image is only kept longer.
func (p *Proxy) noteSolves(ctx context.Context, from io.Reader) {
	defer func() { _, _ = io.Copy(io.Discard, from) }() // never block the writer
	if _, err := io.CopyN(io.Discard, from, int64(len(http2.ClientPreface))); err != nil {
		return
	}
	frames := http2.NewFramer(io.Discard, from)
	frames.SetMaxReadFrameSize(maxFrame)
	var stream uint32
	var call []byte
	for {
		f, err := frames.ReadFrame()
		if err != nil {
			return
		}
		data, ok := f.(*http2.DataFrame)
		if !ok {
			continue
		}
		if data.StreamID != stream {
			stream, call = data.StreamID, nil
		}
		if len(call)+len(data.Data()) <= maxCall {
			call = append(call, data.Data()...)
		}
		if data.StreamEnded() {
			p.noteBeforeTagging(ctx, solveNames(call)...)
		}
	}
}

// solveNames returns the image names in a Solve call: the exporter attribute `name`, in field 4 of SolveRequest. No
// other call has such a field.
func solveNames(call []byte) (names []string) {
	const prefix = 5 // the length of a gRPC message header
	for _, attr := range fields(call[min(prefix, len(call)):], 4) {
		key, value := fields(attr, 1), fields(attr, 2)
		if len(key) == 1 && len(value) == 1 && string(key[0]) == "name" {
			names = append(names, strings.Split(string(value[0]), ",")...)
		}
	}
	return names
}

// fields returns the values of a length-delimited field of a protobuf message.
func fields(message []byte, want protowire.Number) (found [][]byte) {
	for len(message) > 0 {
		number, kind, n := protowire.ConsumeField(message)
		if n < 0 {
			return nil
		}
		if number == want && kind == protowire.BytesType {
			_, _, tag := protowire.ConsumeTag(message)
			value, _ := protowire.ConsumeBytes(message[tag:])
			found = append(found, value)
		}
		message = message[n:]
	}
	return found
}
