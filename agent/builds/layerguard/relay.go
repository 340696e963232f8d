package layerguard

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// headerTableSize is HTTP/2's default, which containerd keeps.
const headerTableSize = 4096

// Relay passes a connection of dockerd to containerd's socket, unchanged, until either closes it or ctx ends.
// If the guard cannot check a snapshot, it closes the connection, so that the request fails.
func Relay(ctx context.Context, dockerd net.Conn, socket string) error {
	defer dockerd.Close()
	containerd, err := new(net.Dialer).DialContext(ctx, "unix", socket)
	if err != nil {
		return err
	}
	var responses sync.WaitGroup
	defer responses.Wait()
	defer containerd.Close()
	defer context.AfterFunc(ctx, func() { _ = containerd.Close() })()
	responses.Go(func() {
		_, _ = io.Copy(dockerd, containerd) // dockerd reports a broken connection
		_ = dockerd.Close()
	})
	err = relayRequests(containerd, dockerd, func(r request) error { return r.guard(ctx, socket) })
	if errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

// relayRequests copies HTTP/2 frames. It calls guard before the last frame of each request that isGuarded.
func relayRequests(to io.Writer, from io.Reader, guard func(request) error) error {
	from = bufio.NewReader(from)
	_, err := io.CopyN(to, from, int64(len(http2.ClientPreface)))
	if err != nil {
		return err
	}
	var unsent bytes.Buffer
	framer := http2.NewFramer(nil, io.TeeReader(from, &unsent))
	framer.ReadMetaHeaders = hpack.NewDecoder(headerTableSize, nil)
	open := map[uint32]*request{}
	for {
		frame, err := framer.ReadFrame()
		if err != nil {
			return err
		}
		complete := readAlong(open, frame)
		if complete != nil {
			err = guard(*complete)
		}
		if err != nil {
			return fmt.Errorf("cannot check a layer for overwritten files: %w", err)
		}
		_, err = unsent.WriteTo(to)
		if err != nil {
			return err
		}
	}
}

// readAlong adds a frame to the open requests, and returns the request that it completes, if any.
func readAlong(open map[uint32]*request, frame http2.Frame) *request {
	stream := frame.Header().StreamID
	r := open[stream]
	switch f := frame.(type) {
	case *http2.MetaHeadersFrame:
		method := f.PseudoValue("path")
		if !isGuarded(method) {
			return nil
		}
		r = &request{method: method}
		for _, field := range f.RegularFields() {
			if field.Name == namespaceHeader {
				r.namespace = field.Value
			}
		}
		open[stream] = r
	case *http2.DataFrame:
		if r == nil {
			return nil
		}
		r.body = append(r.body, f.Data()...)
		_, complete := r.message()
		if complete {
			delete(open, stream)
			return r
		}
	case *http2.RSTStreamFrame:
		delete(open, stream)
	}
	return nil
}
