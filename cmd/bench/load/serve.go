package main

import (
	"net/http"
	"time"
)

// serve answers every request with 200 until the process is stopped.
func serve(address string) error {
	server := &http.Server{Addr: address, ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})}
	return server.ListenAndServe()
}
