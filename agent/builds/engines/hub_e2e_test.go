//go:build e2e

package engines

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"testing"
)

// The engine's plain-HTTP mirrors must not turn off its check of Docker Hub's certificate.
//
//test:once
func TestE2EEngineVerifiesDockerHub(t *testing.T) {
	var connections, requests atomic.Int32
	impostor := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		http.NotFound(w, r)
	}))
	impostor.Config.ErrorLog = log.New(io.Discard, "", 0)
	impostor.StartTLS()
	defer impostor.Close()
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		connections.Add(1)
		tunnel(w, impostor.Listener.Addr().String())
	}))
	defer proxy.Close()

	m := newManager(t, "")
	m.cfg.StepEnv = map[string]string{"HTTPS_PROXY": proxy.URL}
	key := Key{Tenant: "t"}
	t.Cleanup(func() {
		err := errors.Join(m.Detach(context.Background(), key, "a"), m.StopIdle(context.Background()))
		if err != nil {
			t.Error(err)
		}
	})
	_, err := m.Attach(t.Context(), key, Attempt{ID: "a"}, func(string) {})
	if err != nil {
		t.Fatal(err)
	}
	for _, script := range []string{"docker pull box", "echo FROM box | DOCKER_BUILDKIT=1 /usr/bin/docker build -"} {
		connections.Store(0)
		cmd := exec.CommandContext(t.Context(), "sh", "-c", script)
		cmd.Env = append(os.Environ(), "DOCKER_HOST=unix://"+m.Endpoint(key, "a").Socket)
		out, err := cmd.CombinedOutput()
		if err == nil || connections.Load() == 0 || requests.Load() > 0 {
			t.Errorf("%s: %d connections and %d requests: %v\n%s", script, connections.Load(), requests.Load(), err, out)
		}
	}
}

// tunnel answers a CONNECT request with a connection to address.
func tunnel(w http.ResponseWriter, address string) {
	client, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	defer client.Close()
	server, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	fmt.Fprint(client, "HTTP/1.1 200 OK\r\n\r\n")
	var upload sync.WaitGroup
	upload.Go(func() {
		_, _ = io.Copy(server, client)
		_ = server.Close()
	})
	_, _ = io.Copy(client, server)
	_ = client.Close()
	upload.Wait()
}
