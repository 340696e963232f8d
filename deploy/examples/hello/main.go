// Command hello is a small HTTP service, the example that the Slipway demo builds.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// version is the commit that the workflow built; see .slipway/env.sh.
var version = "dev"

func main() {
	listen := flag.String("listen", ":8080", "address to serve on")
	flag.Parse()
	switch flag.Arg(0) {
	case "version":
		fmt.Println("hello", version)
	case "":
		if err := run(*listen); err != nil {
			log.Fatal(err)
		}
	default:
		log.Fatalf("unknown command %q; usage: hello [-listen ADDRESS] [version]", flag.Arg(0))
	}
}

func run(address string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	log.Printf("hello %s is listening on %s", version, listener.Addr())
	return serve(ctx, listener)
}

// serve answers requests until ctx ends, then lets those in progress finish.
func serve(ctx context.Context, listener net.Listener) error {
	server := &http.Server{Handler: routes(), ReadHeaderTimeout: 5 * time.Second}
	failed := make(chan error, 1)
	go func() { failed <- server.Serve(listener) }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
	}
	grace, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	return server.Shutdown(grace)
}

func routes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, "hello from version %s\n", version)
	})
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, "ok")
	})
	return mux
}
