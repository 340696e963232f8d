package jobendpoint

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
)

func TestAllowArtifacts(t *testing.T) {
	for js, want := range map[string]string{
		"if (isGhes()) {\n throw new errors_1.GHESNotSupportedError();\n}": "if (isGhes()) {\n void 0;\n}",
		"if(a())throw new GHESNotSupportedError2;throw new Error(1)":       "if(a())void 0;throw new Error(1)",
		"class GHESNotSupportedError {}; throw new ":                       "class GHESNotSupportedError {}; throw new ",
	} {
		if got := string(AllowArtifacts([]byte(js))); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestRelay(t *testing.T) {
	socket := filepath.Join(t.TempDir(), SocketName)
	agent := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		_, _ = w.Write(body)
	}))
	front := agent.Listener
	defer relay(front, socket)()
	var err error
	if agent.Listener, err = net.Listen("unix", socket); err != nil {
		t.Fatal(err)
	}
	agent.Start()
	defer agent.Close()
	sent := strings.Repeat("x", 1<<20)
	res, err := http.Post("http://"+front.Addr().String(), "", strings.NewReader(sent))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if got, err := io.ReadAll(res.Body); string(got) != sent {
		t.Errorf("got %d bytes: %v", len(got), err)
	}
}
