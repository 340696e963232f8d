package main

import (
	"context"
	"io"
	"net"
	"net/http"
	"testing"
)

// get starts the service, requests path and shuts the service down again.
func get(t *testing.T, path string) (int, string) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- serve(ctx, listener) }()
	defer func() {
		stop()
		if err := <-done; err != nil {
			t.Errorf("shutdown: %v", err)
		}
	}()

	res, err := http.Get("http://" + listener.Addr().String() + path)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	return res.StatusCode, string(body)
}

func TestGreeting(t *testing.T) {
	if code, body := get(t, "/"); code != http.StatusOK || body != "hello from version dev\n" {
		t.Errorf("got %d %q", code, body)
	}
}

func TestHealth(t *testing.T) {
	if code, body := get(t, "/healthz"); code != http.StatusOK || body != "ok\n" {
		t.Errorf("got %d %q", code, body)
	}
}

func TestUnknownPath(t *testing.T) {
	if code, _ := get(t, "/missing"); code != http.StatusNotFound {
		t.Errorf("got %d", code)
	}
}
