package jobdocker

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/container"

	"github.com/slipway-ci/slipway/agent/builds/dockerclient"
)

// fakeEngine returns a client of an engine with an API version, whose other requests go to serve.
func fakeEngine(t *testing.T, version string, serve http.HandlerFunc) *Client {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", version)
		if r.URL.Path != "/_ping" {
			serve(w, r)
		}
	}))
	t.Cleanup(server.Close)
	api, err := dockerclient.New("tcp://" + server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	return &Client{api}
}

func TestCreateOnOldAndNewEngines(t *testing.T) {
	const mac = "02:00:00:00:00:01"
	for version, hasStartInterval := range map[string]bool{"1.41": false, "1.44": true, "1.53": true} {
		t.Run(version, func(t *testing.T) {
			requests := make(chan string, 1)
			c := fakeEngine(t, version, func(w http.ResponseWriter, r *http.Request) {
				body, _ := io.ReadAll(r.Body)
				requests <- r.URL.Query().Get("platform") + string(body)
				fmt.Fprint(w, "{}")
			})
			spec := &Container{Network: "job", Aliases: []string{"web"}, Platform: "linux/arm/v7"}
			err := spec.ApplyOptions([]string{"--mac-address=" + mac, "--health-start-interval=1s"})
			if err == nil {
				_, err = c.Create(t.Context(), spec)
			}
			if err != nil {
				t.Fatal(err)
			}
			got := <-requests
			for text, want := range map[string]bool{mac: true, `["web"]`: true, "linux/arm/v7{": true, "StartInterval": hasStartInterval} {
				if strings.Contains(got, text) != want {
					t.Errorf("want %s: %t, in %s", text, want, got)
				}
			}
		})
	}
}

// The conversion to the library's request would silently drop a field that it lacks.
func TestLibraryKnowsEveryOption(t *testing.T) {
	var c, m Container
	for _, o := range options {
		c.set(strings.TrimSuffix(o.field, "[]"), nil)
	}
	for _, o := range pairOptions {
		c.set(o.field, nil)
	}
	for _, o := range mountKeys {
		m.set(o.field, nil)
	}
	c.add(host+"Mounts", m.fields)
	err := c.ApplyOptions(strings.Fields("--gpus all --gpus device=0 --device /a --restart always --ulimit nofile=1 -p 1:2 -v /a"))
	if err != nil {
		t.Fatal(err)
	}
	data, _ := json.Marshal(c.request())
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.DisallowUnknownFields()
	err = decoder.Decode(new(container.CreateRequest))
	if err != nil {
		t.Error(err)
	}
}

func TestExecWaitsForAnExitCode(t *testing.T) {
	states := make(chan string, 3)
	states <- `{"ExitCode":null}`
	states <- `{"ExitCode":null,"Running":true,"Pid":7}`
	states <- `{"ExitCode":3,"Pid":7}`
	c := fakeEngine(t, "1.41", func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		switch path.Base(r.URL.Path) {
		case "exec":
			fmt.Fprint(w, `{"Id":"e"}`)
		case "start":
			conn, _, _ := http.NewResponseController(w).Hijack()
			fmt.Fprint(conn, "HTTP/1.1 101 UPGRADED\r\n\r\n")
			_ = conn.Close()
		default:
			fmt.Fprint(w, <-states)
		}
	})
	code, err := c.Exec(t.Context(), "c", Command{}, io.Discard, io.Discard)
	if code != 3 || err != nil {
		t.Errorf("got %d, %v", code, err)
	}
}

func TestExecIsCanceledWhileTheEngineHangs(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	c := fakeEngine(t, "1.41", func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		if path.Base(r.URL.Path) == "start" {
			cancel()
			<-r.Context().Done()
		}
		fmt.Fprint(w, `{"Id":"e"}`)
	})
	_, err := c.Exec(ctx, "c", Command{}, io.Discard, io.Discard)
	if !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}
