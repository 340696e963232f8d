package dockerproxy

import (
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"golang.org/x/net/http2"
)

// A failed request counts as a lost engine only if the engine has exited.
func TestEngineLost(t *testing.T) {
	t.Parallel()
	streams := func(end <-chan struct{}) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, "Step 1/2")
			_ = http.NewResponseController(w).Flush()
			<-end
			panic(http.ErrAbortHandler)
		})
	}
	attached := func(end <-chan struct{}) http.Handler {
		return hijacked(t, upgraded+"begun", func(io.Reader, *net.UnixConn) error { <-end; return nil })
	}
	for name, tt := range map[string]struct {
		engine func(end <-chan struct{}) http.Handler
		target string
		dies   bool
	}{
		"a build, and the engine dies":                 {streams, "/build?version=2", true},
		"a request that the engine fails at":           {streams, "/build?version=2", false},
		"an attached container, and the engine dies":   {attached, "/containers/x/attach", true},
		"an attached container that ends":              {attached, "/containers/x/attach", false},
		"a build through buildx, and the engine dies":  {attached, "/grpc", true},
		"a command in a container, and it dies":        {attached, "/exec/x/start", true},
		"a command in a container that ends by itself": {attached, "/exec/x/start", false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			end := make(chan struct{})
			engine := startFake(t, tt.engine(end))
			b := open(t, Config{Host: "unix://" + engine.Listener.Addr().String()})
			var header, preface string
			if tt.target == "/grpc" {
				header = "Connection: Upgrade\r\nUpgrade: h2c\r\n"
				preface = http2.ClientPreface
			}
			_, r, _ := b.attach(tt.target, header, preface)
			if _, err := r.ReadByte(); err != nil {
				t.Fatal(err)
			}
			if tt.dies {
				_ = engine.Config.Close() // all but what was hijacked
			}
			close(end)
			_, _ = io.Copy(io.Discard, r)
			if got := b.Proxy.EngineLost(t.Context()); got != tt.dies {
				t.Errorf("the engine is lost: %t, want %t", got, tt.dies)
			}
		})
	}
}

// A client that disconnects during a response has not lost the engine.
func TestClientDisconnectIsNotEngineLoss(t *testing.T) {
	t.Parallel()
	left := make(chan struct{})
	b := open(t, Config{Host: serveFake(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // otherwise the server does not detect the disconnect
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
		close(left)
	}))})
	c, _, _ := b.attach("/build", "", "")
	_ = c.Close()
	<-left
	b.stop()
	if b.Proxy.EngineLost(t.Context()) {
		t.Error("the engine is lost")
	}
}

func TestEngineUnavailable(t *testing.T) {
	t.Parallel()
	b := open(t, Config{Host: "unix://" + shortDir(t) + "/engine.sock"})
	if b.Proxy.EngineLost(t.Context()) {
		t.Error("it is lost before anybody has asked for it")
	}
	b.send(http.MethodGet, "/info", "")
	if !b.Proxy.EngineLost(t.Context()) {
		t.Error("a request found no engine, and it is not lost")
	}
}

// An engine that is shutting down still responds on open connections while it kills its containers, so their exits
// count as a lost engine. An old loss no longer counts.
func TestEngineLeaves(t *testing.T) {
	t.Parallel()
	engine := startFake(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "137") }))
	b := open(t, Config{Host: "unix://" + engine.Listener.Addr().String()})
	b.send(http.MethodPost, "/containers/x/wait", "")
	if b.Proxy.EngineLost(t.Context()) {
		t.Error("an engine that answers is lost")
	}
	before := time.Now().Add(-time.Hour)
	b.Proxy.lost.Store(&before)
	if b.Proxy.EngineLost(t.Context()) {
		t.Error("the step has got over it")
	}
	if err := engine.Listener.Close(); err != nil {
		t.Fatal(err)
	}
	if !b.Proxy.EngineLost(t.Context()) {
		t.Error("it takes no new connection, and is not lost")
	}
}
