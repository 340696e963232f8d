// Command shop is the service that the hosting test deploys.
//
//	shop          serves HTTP on port 8080
//	shop probe    prints what its container can reach, and as whom
//	shop migrate  fails unless the database answers
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"
)

var client = &http.Client{Timeout: time.Minute}

func main() {
	switch strings.Join(os.Args[1:], " ") {
	case "probe":
		probe()
	case "migrate":
		if err := pingDatabase("db"); err != nil {
			log.Fatal(err)
		}
		fmt.Println("migrated with", os.Getenv("TOKEN"))
	default:
		serve()
	}
}

func serve() {
	version := os.Getenv("VERSION")
	http.HandleFunc("/healthz", func(w http.ResponseWriter, _ *http.Request) {
		if version == "bad" || version == "slow" && !gateOpen() {
			w.WriteHeader(http.StatusInternalServerError)
		}
	})
	http.HandleFunc("/version", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, version) })
	http.HandleFunc("/caller", func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Header.Get("Slipway-Caller")) })
	// A POST is never repeated by the proxy, and a slow one is always in flight when an instance stops.
	http.HandleFunc("POST /charge", func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(100 * time.Millisecond)
		fmt.Fprint(w, "charged for ", r.Header.Get("Slipway-Caller"))
	})
	http.HandleFunc("POST /order", func(w http.ResponseWriter, _ *http.Request) {
		status, body, err := call(http.MethodPost, "http://billing/charge")
		if err = errors.Join(err, pingDatabase("db")); err != nil || status != http.StatusOK {
			http.Error(w, fmt.Sprint("billing: ", status, " ", body, "; ", err), http.StatusBadGateway)
			return
		}
		fmt.Fprint(w, version, " ", body)
	})
	// It exits without finishing its requests, so only the proxy's draining can save them.
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, func() { os.Exit(0) })
	fmt.Println("serving version", version)
	log.Print(http.ListenAndServe(":8080", nil))
}

// gateOpen asks the test whether the version "slow" may become healthy.
func gateOpen() bool {
	status, _, _ := call(http.MethodGet, os.Getenv("GATE"))
	return status == http.StatusOK
}

func call(method, url string) (status int, body string, err error) {
	req, err := http.NewRequest(method, url, nil)
	if err != nil {
		return 0, "", err
	}
	res, err := client.Do(req)
	if err != nil {
		return 0, "", err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	return res.StatusCode, string(text), err
}

// pingDatabase sends PostgreSQL's SSLRequest, which a server answers with one letter.
func pingDatabase(host string) error {
	conn, err := net.DialTimeout("tcp", host+":5432", time.Minute)
	if err != nil {
		return err
	}
	defer conn.Close()
	if _, err := conn.Write([]byte{0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f}); err != nil {
		return err
	}
	_, err = io.ReadFull(conn, make([]byte, 1))
	return err
}

func probe() {
	fmt.Println("probe: I am", os.Getenv("SLIPWAY_SERVICE"), "in", os.Getenv("SLIPWAY_ENVIRONMENT"), "at version", os.Getenv("VERSION"))
	fmt.Println("probe: secret of length", len(os.Getenv("TOKEN")))
	for _, peer := range []string{"web", "billing", "ledger"} {
		status, body, err := call(http.MethodGet, "http://"+peer+"/caller")
		if status == http.StatusForbidden {
			body = "denied"
		}
		fmt.Println("probe:", peer, status, body, err)
	}
	fmt.Println("probe: db reachable:", pingDatabase("db") == nil)
	_, err := os.Stat("/var/run/docker.sock")
	fmt.Println("probe: Docker socket:", err == nil)
}
