package proxy

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/service"
)

// rawCluster has two hosts and an instance of api.test that gets each connection after the request's headers.
func rawCluster(t *testing.T, serve func(conn net.Conn, req *http.Request)) *cluster {
	c := newCluster(t, 2)
	l := must(net.Listen("tcp", loopback().String()+":0"))
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				if req, err := http.ReadRequest(bufio.NewReader(conn)); err == nil {
					serve(conn, req)
				}
			}()
		}
	}()
	c.nodes[0].place(c.service("api", service.ProtocolHTTP, 8080), "api-1", l.Addr())
	c.apply()
	return c
}

// rawClient is a connection to a proxy's HTTP port.
type rawClient struct {
	net.Conn
	responses *bufio.Reader
}

func (n *node) raw(format string, args ...any) *rawClient {
	conn := must(net.Dial("tcp", n.address(n.ports.HTTP)))
	n.t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(uploadStall - time.Second)) // a test must not pass through the watchdog
	fmt.Fprintf(conn, format, args...)
	return &rawClient{conn, bufio.NewReader(conn)}
}

// next returns the next response as "STATUS BODY", followed by the error if there is one.
func (c *rawClient) next() string {
	res, err := http.ReadResponse(c.responses, nil)
	if err != nil {
		return err.Error()
	}
	body, err := io.ReadAll(res.Body)
	if err != nil {
		return fmt.Sprintf("%d %s: %v", res.StatusCode, body, err)
	}
	return fmt.Sprintf("%d %s", res.StatusCode, body)
}

func wantText(t *testing.T, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

const uploadHead = "PUT / HTTP/1.1\r\nHost: api.test\r\nContent-Length: %d\r\n%s\r\n"

// The client reads only after it has sent everything, as Python's does.
func TestRefusalOfAnUploadArrives(t *testing.T) {
	c := rawCluster(t, func(conn net.Conn, _ *http.Request) {
		fmt.Fprint(conn, "HTTP/1.1 413 Too Large\r\nContent-Length: 3\r\nConnection: close\r\n\r\nbig")
	})
	body := make([]byte, 8<<20)
	for _, n := range c.nodes {
		for i := range 30 {
			size, expect := []int{len(body), maxBufferedBody, 10}[i%3], []string{"", "Expect: 100-continue\r\n"}[i%2]
			client := n.raw(uploadHead, size, expect)
			if expect != "" {
				wantText(t, client.next(), "100 ")
			}
			if size > maxBufferedBody && expect == "" && i > 0 {
				continue // net/http pauses for half a second before it closes such a connection
			}
			if _, err := client.Write(body[:size]); err != nil {
				t.Errorf("cannot send %d bytes: %v", size, err)
			}
			wantText(t, client.next(), "413 big")
			client.Close()
		}
	}
}

func TestUploadOutlivesItsResponse(t *testing.T) {
	for want, response := range map[string]string{
		"202 ok": "HTTP/1.1 202 Accepted\r\nContent-Length: 2\r\n\r\nok",
		"200 ":   "HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n",
		"204 ":   "HTTP/1.1 204 No Content\r\n\r\n",
	} {
		got := make(chan string, 1)
		c := rawCluster(t, func(conn net.Conn, req *http.Request) {
			fmt.Fprint(conn, response)
			got <- digest(io.ReadAll(req.Body))
		})
		body := bytes.Repeat([]byte("0123456789"), 200_000)
		for _, n := range c.nodes {
			client := n.raw("PUT / HTTP/1.1\r\nHost: api.test\r\nTransfer-Encoding: chunked\r\n\r\n")
			wantText(t, client.next(), want)
			fmt.Fprintf(client, "%x\r\n%s\r\n0\r\n\r\n", len(body), body)
			client.Close()
			wantText(t, <-got, digest(body, nil))
		}
	}
}

// The client stops sending and waits for the end of the response.
func TestResponseEndsWhenTheInstanceDropsAnUpload(t *testing.T) {
	for _, status := range []int{200, 401} {
		c := rawCluster(t, func(conn net.Conn, _ *http.Request) {
			fmt.Fprintf(conn, "HTTP/1.1 %d X\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nno\r\n0\r\n\r\n", status)
		})
		for _, n := range c.nodes {
			client := n.raw(uploadHead, maxBufferedBody+1, "")
			wantText(t, client.next(), fmt.Sprint(status, " no"))
			// The rest of the body must not be taken for a request.
			fmt.Fprintf(client, "GET %s HTTP/1.1\r\nHost: any\r\n\r\n", healthPath)
			_ = client.Conn.(halfCloser).CloseWrite()
			if rest, _ := io.ReadAll(client.responses); len(rest) > 0 {
				t.Errorf("a second response: %q", rest)
			}
		}
	}
}

func TestInstanceEndsAnOpenStream(t *testing.T) {
	c := newCluster(t, 2)
	c.nodes[0].run(c.service("rpc", service.ProtocolHTTP2, 9000), "rpc-1", func(w http.ResponseWriter, _ *http.Request) {
		w.(http.Flusher).Flush()
		w.Header().Set(http.TrailerPrefix+"Grpc-Status", "5")
	})
	c.apply()
	ctx, cancel := context.WithTimeout(t.Context(), uploadStall-time.Second)
	defer cancel()
	for _, n := range c.nodes {
		body, input := io.Pipe()
		transport := transportTo(t, true, func() (net.Conn, error) { return net.Dial("tcp", n.address(n.ports.HTTP)) })
		res := must(transport.RoundTrip(must(http.NewRequestWithContext(ctx, http.MethodPost, "http://rpc.test/", body))))
		if _, err := io.ReadAll(res.Body); err != nil || res.Trailer.Get("Grpc-Status") != "5" {
			t.Errorf("the response ends with %v and trailers %v", err, res.Trailer)
		}
		input.Close()
		res.Body.Close()
	}
}

func TestTruncationIsVisibleToTheOtherSide(t *testing.T) {
	arrived, got := make(chan struct{}, 1), make(chan error, 1)
	c := rawCluster(t, func(conn net.Conn, req *http.Request) {
		if req.Method == http.MethodGet {
			fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\n%s", map[string]string{
				"/sized": "Content-Length: 9\r\n\r\npart", "/chunked": "Transfer-Encoding: chunked\r\n\r\n4\r\npart\r\n",
			}[req.URL.Path])
			return
		}
		arrived <- struct{}{}
		_, err := io.ReadAll(req.Body)
		got <- err
	})
	for _, n := range c.nodes {
		for _, path := range []string{"/sized", "/chunked"} {
			wantText(t, n.raw("GET %s HTTP/1.1\r\nHost: api.test\r\n\r\n", path).next(), "200 part: unexpected EOF")
		}
		client := n.raw("PUT / HTTP/1.1\r\nHost: api.test\r\nTransfer-Encoding: chunked\r\n\r\n4\r\npart\r\n")
		<-arrived
		client.Close()
		if <-got == nil {
			t.Error("the instance took an aborted upload for a complete one")
		}
	}
}

func TestUploadsReuseConnections(t *testing.T) {
	c := newCluster(t, 1)
	c.nodes[0].run(c.service("api", service.ProtocolHTTP, 8080), "api-1", func(w http.ResponseWriter, req *http.Request) {
		_, _ = io.Copy(io.Discard, req.Body)
		fmt.Fprint(w, req.RemoteAddr)
	})
	c.apply()
	const uploads = 20
	client, seen := c.nodes[0].raw(""), map[string]bool{}
	for range uploads {
		fmt.Fprint(client, "PUT / HTTP/1.1\r\nHost: api.test\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n0\r\n\r\n")
		got := client.next()
		wantPrefix(t, got, "200 127.")
		seen[got] = true
	}
	if len(seen) == uploads {
		t.Error("each upload had its own connection to the instance")
	}
}

func TestInterimResponses(t *testing.T) {
	c := rawCluster(t, func(conn net.Conn, req *http.Request) {
		_, _ = io.Copy(io.Discard, req.Body)
		fmt.Fprint(conn, "HTTP/1.1 102 Processing\r\n\r\n")
		fmt.Fprint(conn, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\nSlipway-Status: 500\r\n\r\nok")
	})
	for _, n := range c.nodes {
		wantText(t, n.raw("GET / HTTP/1.0\r\nHost: api.test\r\n\r\n").next(), "200 ok")
		client := n.raw("PUT / HTTP/1.1\r\nHost: api.test\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n")
		wantText(t, client.next()+client.next(), "102 200 ok")
	}
}

func TestPathsAndTrailers(t *testing.T) {
	c := rawCluster(t, func(conn net.Conn, req *http.Request) {
		_, _ = io.Copy(io.Discard, req.Body)
		text := fmt.Sprint(req.RequestURI, " ", req.Trailer)
		fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s", len(text), text)
	})
	const trailers = "X-Sum: 1\r\nSlipway-Caller: beta/admin\r\nX-Forwarded-For: 203.0.113.9\r\n"
	for _, n := range c.nodes {
		for path, want := range map[string]string{"//a%2Fb": "//a%2Fb", "/a%2Fb|c": "/a%2Fb|c", "//a%2Fb|c": "//a%2Fb%7Cc"} {
			client := n.raw("PUT %s HTTP/1.1\r\nHost: api.test\r\nTransfer-Encoding: chunked\r\n"+
				"Trailer: X-Sum, Slipway-Caller, X-Forwarded-For\r\n\r\n0\r\n%s\r\n", path, trailers)
			wantText(t, client.next(), "200 "+want+" map[X-Sum:[1]]")
		}
		transport := transportTo(t, true, func() (net.Conn, error) { return net.Dial("tcp", n.address(n.ports.HTTP)) })
		req := must(http.NewRequest(http.MethodGet, "http://api.test/", nil))
		req.URL.Opaque = "/a%2Fb c"
		res := must(transport.RoundTrip(req))
		wantText(t, strings.Fields(string(must(io.ReadAll(res.Body))))[0], "/a%2Fb%20c")
		res.Body.Close()
	}
}
