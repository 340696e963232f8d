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
	"strings"
	"syscall"
	"time"
)

// version is the commit that the workflow built; see .slipway/build.yaml.
var version = "dev"

func main() {
	listen := flag.String("listen", ":8080", "address to serve on")
	flag.Parse()
	switch flag.Arg(0) {
	case "version":
		fmt.Println("hello", version)
	case "probe":
		if err := probe(flag.Arg(1), os.Getenv("SLIPWAY_SHA")); err != nil {
			log.Fatal(err)
		}
	case "":
		if err := run(*listen); err != nil {
			log.Fatal(err)
		}
	default:
		log.Fatalf("unknown command %q; usage: hello [-listen ADDRESS] [version | probe URL]", flag.Arg(0))
	}
}

// probe checks that the service at a URL was built from a commit.
func probe(url, commit string) error {
	res, err := (&http.Client{Timeout: 10 * time.Second}).Get(url)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	var served string
	if _, err := fmt.Fscanf(res.Body, "hello from version %s", &served); err != nil {
		return fmt.Errorf("%s answered with %s and no greeting: %w", url, res.Status, err)
	}
	if !strings.HasPrefix(commit, served) {
		return fmt.Errorf("%s serves version %s, not commit %s", url, served, commit)
	}
	fmt.Println(url, "serves version", served)
	return nil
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
