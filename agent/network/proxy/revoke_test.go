package proxy

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/service"
)

// greeted returns a connection to an echo server after its greeting.
func greeted(t *testing.T, n *node, caller, address string) net.Conn {
	t.Helper()
	conn := must(n.dialFrom(caller, address))
	t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	must(bufio.NewReader(conn).ReadString('\n'))
	return conn
}

func wantClosed(t *testing.T, what string, r io.Reader) {
	t.Helper()
	_, err := io.ReadAll(r)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("%s is still open", what)
	}
}

func wantEcho(t *testing.T, what string, conn net.Conn) {
	t.Helper()
	fmt.Fprint(conn, "ping")
	_ = conn.(halfCloser).CloseWrite()
	got, err := io.ReadAll(conn)
	if string(got) != "ping" {
		t.Errorf("%s answers %q, %v", what, got, err)
	}
}

func TestChangeOfAllowClosesOpenCalls(t *testing.T) {
	c := newCluster(t, 2)
	caller, callee := c.nodes[0], c.nodes[1]
	c.service("api", service.ProtocolHTTP, 8080, peers("feed", "db")...)
	c.service("reports", service.ProtocolHTTP, 8080, peers("db")...)
	feed := c.service("feed", service.ProtocolHTTP, 3000)
	db := c.service("db", service.ProtocolTCP, 5432)
	feed.Tenant, feed.Allow = "other", []string{"api"}
	db.Tenant, db.Allow = "other", []string{"api", "reports"}
	callee.place(db, "db-1", echo(t, "127.0.0.1:0", "db-1"))
	callee.run(feed, "feed-1", func(w http.ResponseWriter, req *http.Request) {
		w.(http.Flusher).Flush()
		<-req.Context().Done()
	})
	c.apply()
	revoked := greeted(t, caller, "api", "db:5432")
	kept := greeted(t, caller, "reports", "db:5432")
	stream := must(caller.dialFrom("api", "feed:80"))
	defer stream.Close()
	_ = stream.SetDeadline(time.Now().Add(time.Minute))
	fmt.Fprint(stream, "GET / HTTP/1.1\r\nHost: feed\r\n\r\n")
	wantPrefix(t, must(bufio.NewReader(stream).ReadString('\n')), "HTTP/1.1 200")

	feed.Allow = nil
	db.Allow = []string{"reports"}
	c.apply()
	wantClosed(t, "the connection of api", revoked)
	wantClosed(t, "the response to api", stream)
	wantEcho(t, "the connection of reports", kept)
}

func TestNewPolicyClosesTunnelsToExternalPeers(t *testing.T) {
	port := addrOf(echo(t, "127.0.0.1:0", "hello")).Port()
	endpoint := fmt.Sprint("localhost:", port)
	c := newCluster(t, 1, func(s *Settings) { s.AllowExternal = []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")} })
	api := c.service("api", service.ProtocolHTTP, 8080, service.Peer{Name: "legacy", URL: "tcp://" + endpoint})
	api.Egress = &service.EgressLimits{Endpoints: []string{endpoint}}
	c.apply()
	external := greeted(t, c.nodes[0], "api", fmt.Sprint("legacy:", port))
	resource := greeted(t, c.nodes[0], "api", endpoint)

	api.Egress.Bounds = []service.EgressBound{{Policy: "policy net"}}
	c.apply()
	wantClosed(t, "the tunnel to the external peer", external)
	wantEcho(t, "the service's resource", resource)
}
