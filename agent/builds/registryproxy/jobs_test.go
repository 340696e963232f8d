package registryproxy

import (
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestJobEndpoint(t *testing.T) {
	t.Parallel()
	upstream := coordinator(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, "%s %v %v %v %s", r.URL, r.Header[jobendpoint.HeaderAttempt],
			r.Header[ci.HeaderRegistryTenant], r.Header["Authorization"], body)
	})
	dir := t.TempDir()
	start := func() *Endpoint {
		e, err := Open(Config{
			File: filepath.Join(dir, "registry.json"), JobDir: dir, Log: slog.New(slog.DiscardHandler),
			Coordinators: func() []string { return []string{upstream} },
			TLS:          func() *tls.Config { return &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}} },
		})
		if err != nil {
			t.Fatal(err)
		}
		var running sync.WaitGroup
		running.Go(func() { _ = e.Run(t.Context()) })
		t.Cleanup(running.Wait)
		return e
	}
	e := start()
	token := e.JobToken("a1")
	put := func(client *http.Client, url, authorization string) string {
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodPut, url, strings.NewReader("body"))
		req.Host = jobendpoint.Host + ":" + jobendpoint.Port
		req.Header = http.Header{"Authorization": {authorization}, jobendpoint.HeaderAttempt: {"other"}, ci.HeaderRegistryTenant: {"other"}}
		res, err := client.Do(req)
		if err != nil {
			return err.Error()
		}
		defer res.Body.Close()
		if !res.Close {
			return "the connection stays open"
		}
		data, _ := io.ReadAll(res.Body)
		return fmt.Sprint(res.StatusCode, " ", string(data))
	}
	basic := &http.Request{Header: http.Header{}}
	basic.SetBasicAuth("x-access-token", token)
	own, other := strings.Split(token, "."), strings.Split(e.JobToken("a2"), ".")
	for _, test := range []struct{ path, authorization, want string }{
		{"/twirp/x", "Bearer " + token, "200 /job/twirp/x [a1] [] [] body"},
		{"/v2/a%2Fb/info/refs?a=b", basic.Header.Get("Authorization"), "200 /job/v2/a%2Fb/info/refs?a=b [a1] [] [] body"},
		{"/blob?comp=block&sig=" + token, "", "200 /job/blob?comp=block [a1] [] [] body"},
		{"/x", "", "401"},
		{"/x", "Bearer " + own[0] + "." + other[1] + "." + own[2], "401"},
		{"/x", "Bearer " + e.ForAttempt("a1").Login().Password, "401"},
		{"/../v2/", "Bearer " + token, "404"},
		{"/%2e%2e/v2/", "Bearer " + token, "404"},
	} {
		if got := put(http.DefaultClient, "http://"+e.Addr()+test.path, test.authorization); !strings.HasPrefix(got, test.want) {
			t.Errorf("%s: got %q, want %q", test.path, got, test.want)
		}
	}

	// A runner's request waits for the restarted agent, which accepts the same token.
	e.Close()
	answer := make(chan string)
	go func() {
		answer <- put(jobendpoint.ClientAt(filepath.Join(dir, jobendpoint.SocketName), token), jobendpoint.URL+"/x", "")
	}()
	start()
	if got := <-answer; got != "200 /job/x [a1] [] [] body" {
		t.Errorf("after a restart: %q", got)
	}
}
