package dockerproxy

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/shared/ci"
)

// tunnel relays a request that becomes a bidirectional stream: an attach, an exec or a BuildKit session.
//
//	request --> 101, or 200 with a raw stream --> bytes both ways --> half-closed --> closed
//	        \-> any other response: relayed unchanged
func (p *Proxy) tunnel(w http.ResponseWriter, r *http.Request) {
	body, err := readBody(r)
	if err != nil {
		p.refuse(w, r, err)
		return
	}
	up, err := p.dial(r.Context())
	if err != nil {
		p.handleEngineError(w, r, err)
		return
	}
	defer up.Close()
	// Cancellation interrupts both the wait for the response and the tunnel.
	stop := context.AfterFunc(r.Context(), func() { _ = up.Close() })
	defer stop()
	out := r.Clone(r.Context())
	out.Host, out.RequestURI = "docker", ""
	out.URL.Scheme, out.URL.Host = "http", "docker"
	out.Body, out.ContentLength, out.TransferEncoding = io.NopCloser(bytes.NewReader(body)), int64(len(body)), nil
	if len(body) == 0 {
		out.Body = http.NoBody
	}
	out.Header.Del("Expect") // the body was read already
	if r.Header.Get("User-Agent") == "" {
		out.Header["User-Agent"] = nil // else Go adds its own
	}
	if err := out.Write(up); err != nil {
		p.handleEngineError(w, r, err)
		return
	}
	from := bufio.NewReader(up)
	resp, err := http.ReadResponse(from, out)
	if err != nil {
		p.handleEngineError(w, r, err)
		return
	}
	if !isStream(resp) {
		p.relayResponse(w, resp)
		return
	}
	if err := p.join(w, r, resp, up, from); err != nil {
		p.cfg.Log.Debug("a stream to the Docker engine was interrupted", "path", r.URL.Path, "err", err)
	}
}

// isStream reports whether the connection carries a raw stream after resp. The status is 200 if the client did not
// request an upgrade.
func isStream(resp *http.Response) bool {
	if resp.StatusCode == http.StatusSwitchingProtocols {
		return true
	}
	kind := resp.Header.Get("Content-Type")
	return resp.StatusCode == http.StatusOK && resp.ContentLength < 0 && len(resp.TransferEncoding) == 0 &&
		strings.HasPrefix(kind, "application/vnd.docker.") && strings.HasSuffix(kind, "-stream")
}

// relayResponse relays a response that opens no tunnel.
func (p *Proxy) relayResponse(w http.ResponseWriter, resp *http.Response) {
	defer resp.Body.Close()
	maps.Copy(w.Header(), resp.Header)
	w.Header().Del("Connection")
	w.WriteHeader(resp.StatusCode)
	if _, err := io.Copy(w, resp.Body); err != nil {
		// The status is already sent, so only an aborted connection can signal the failure.
		panic(http.ErrAbortHandler)
	}
}

// join sends the response header to the client, then copies in both directions until both sides have closed or Serve
// ends.
func (p *Proxy) join(w http.ResponseWriter, r *http.Request, resp *http.Response, up net.Conn, from *bufio.Reader) error {
	down, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		p.refuse(w, r, ci.Errorf(ci.Internal, "slipway: cannot take over the connection: %w", err))
		return err
	}
	defer down.Close()
	stop := context.AfterFunc(r.Context(), func() { _ = down.Close() })
	defer stop()
	head := &bytes.Buffer{}
	fmt.Fprintf(head, "HTTP/1.1 %s\r\n", resp.Status)
	err = resp.Header.Write(head)
	head.WriteString("\r\n")
	if err == nil {
		_, err = down.Write(head.Bytes())
	}
	if err != nil {
		return err
	}
	ahead := io.LimitReader(buffered, int64(buffered.Reader.Buffered()))
	client, engine := bufferedConn{down, io.MultiReader(ahead, down)}, bufferedConn{up, from}
	switch {
	case solvePath.MatchString(r.URL.Path):
		return p.relayBuilds(r.Context(), client, engine)
	case p.needsDistinctTimes(r):
		return p.relaySession(r.Context(), client, engine)
	}
	var input errgroup.Group
	input.Go(func() error {
		// An engine that has stopped reading may still send output, so the end of the input must not interrupt the
		// other direction. The input is drained, because closing a connection with unread input would lose output
		// too.
		err := copyStream(up, buffered.Reader, down)
		closeWrite(up)
		_, _ = io.Copy(io.Discard, down)
		return err
	})
	err = copyStream(down, from, up)
	if err != nil {
		// An engine that closes with unread input resets the connection after its output. The client gets an ordinary
		// end, and its input is still drained.
		_ = up.Close()
	}
	closeWrite(down)
	return errors.Join(err, input.Wait())
}

// copyStream copies the bytes buffered in ahead, then the rest of from.
func copyStream(to io.Writer, ahead *bufio.Reader, from io.Reader) error {
	if n := ahead.Buffered(); n > 0 {
		if _, err := io.CopyN(to, ahead, int64(n)); err != nil {
			return err
		}
	}
	_, err := io.Copy(to, from)
	return err
}

// closeWrite half-closes c, or closes it if that is unsupported. It ignores errors, which mean that the peer is gone.
func closeWrite(c net.Conn) {
	if half, ok := c.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite()
		return
	}
	_ = c.Close()
}
