package main

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httputil"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"
)

// counts only grow, except for clientPeak.
type counts struct {
	requests, bucketBytes, apiBytes atomic.Int64
	archived                        atomic.Int64 // runs
	clientCPU, clientPeak           atomic.Int64
}

// countedBody adds the bytes that are read to a counter.
type countedBody struct {
	io.ReadCloser
	total *atomic.Int64
}

func (b countedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.total.Add(int64(n))
	return n, err
}

// countingProxy forwards to the bucket. It keeps the Host header, which is signed.
func (c *counts) countingProxy(bucket string) http.Handler {
	return &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.URL.Host, r.Out.URL.RawQuery = "http", bucket, r.In.URL.RawQuery
			if strings.Count(strings.Trim(r.In.URL.Path, "/"), "/") > 0 || r.In.Method != http.MethodHead { // not a health check
				c.requests.Add(1)
			}
			if r.In.Method == http.MethodPut && strings.HasSuffix(r.In.URL.Path, "/run.json.zst") {
				c.archived.Add(1)
			}
			c.bucketBytes.Add(max(r.In.ContentLength, 0))
		},
		ModifyResponse: func(res *http.Response) error {
			res.Body = countedBody{res.Body, &c.bucketBytes}
			return nil
		},
		Transport: &http.Transport{MaxIdleConnsPerHost: 64, DisableCompression: true},
		ErrorLog:  log.New(io.Discard, "", 0), // clients retry, for example while the bucket starts
	}
}

// totals returns the costs since the fleet's start, and the peak of memory since the last call.
func (f *wideFleet) totals() (cost, error) {
	cpu := time.Duration(f.clientCPU.Load())
	c := cost{Requests: f.requests.Load(), Bytes: f.bucketBytes.Load(), APIBytes: f.apiBytes.Load(), Memory: f.clientPeak.Swap(0)}
	for _, p := range f.servers {
		used, cpuErr := treeCPU(p.PID())
		own, memoryErr := procOf(p.PID())
		const resetPeak = "5"
		err := errors.Join(cpuErr, memoryErr, os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", p.PID()), []byte(resetPeak), 0))
		if err != nil {
			return cost{}, err
		}
		cpu, c.Memory = cpu+used, max(c.Memory, own.peak)
	}
	c.CPU = cpu.Seconds()
	return c, nil
}

// costOf returns the mean cost of n calls, including the cleanup after their steps.
func (f *wideFleet) costOf(ctx context.Context, n int, run func(context.Context) error) (cost, error) {
	err := f.awaitCleanup(ctx)
	if err != nil {
		return cost{}, err
	}
	before, err := f.totals()
	for i := 0; i < n && err == nil; i++ {
		err = run(ctx)
	}
	if err == nil {
		err = f.awaitCleanup(ctx)
	}
	if err != nil {
		return cost{}, err
	}
	after, err := f.totals()
	return after.minus(before, n), err
}

// minus returns the mean of n operations between two totals.
func (c cost) minus(before cost, n int) cost {
	return cost{
		CPU: (c.CPU - before.CPU) / float64(n), Memory: c.Memory,
		Requests: (c.Requests - before.Requests) / int64(n), Bytes: (c.Bytes - before.Bytes) / int64(n), APIBytes: (c.APIBytes - before.APIBytes) / int64(n),
	}
}

func (f *wideFleet) awaitCleanup(ctx context.Context) error {
	return await(ctx, "the agents have deleted their workspaces", func() (bool, error) {
		left, err := filepath.Glob(filepath.Join(f.home, "*", "work", "*", "*", "*"))
		return len(left) == 0, err
	})
}

// call sends a request as the web UI does, in JSON with gzip. response may be nil.
func (f *wideFleet) call(ctx context.Context, method string, request object, response any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, f.URL+"/slipway.v1."+method, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header = http.Header{"Authorization": {"Bearer " + f.token}, "Content-Type": {"application/json"}, "Accept-Encoding": {"gzip"}}
	res, err := f.page.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	var text io.Reader = countedBody{res.Body, &f.apiBytes}
	if res.Header.Get("Content-Encoding") == "gzip" {
		text, err = gzip.NewReader(text)
	}
	if err == nil {
		body, err = io.ReadAll(text)
	}
	switch {
	case err != nil:
		return err
	case res.StatusCode != http.StatusOK:
		return fmt.Errorf("%s returned %s: %s", method, res.Status, body)
	case response == nil:
		return nil
	}
	return json.Unmarshal(body, response)
}

// pageCall returns an operation for one call of the web UI.
func (f *wideFleet) pageCall(method string, request object) operation {
	_, name, _ := strings.Cut(method, "/")
	return operation{name: "page: " + name, repeat: 20, run: func(ctx context.Context) error { return f.call(ctx, method, request, nil) }}
}

// read returns an operation for a command whose cost should not depend on the size.
func (w *wideRound) read(name string, args ...string) operation {
	return operation{name: name, repeat: 3, run: w.cli(w.dir, append(strings.Fields(name), args...)...)}
}
