package dockerclient

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/build"
	"github.com/docker/docker/client"
)

func TestErrors(t *testing.T) {
	t.Parallel()
	response := func(status, body string) string {
		return "HTTP/1.1 " + status + "\r\nContent-Type: application/json\r\n\r\n" + body
	}
	for name, c := range map[string]struct {
		response, want string
		unavailable    bool
	}{
		"refusal":            {response("500 Error", `{"message":"Get \"https://r\": refused"}`), `Get "https://r": refused`, false},
		"unavailable":        {response("503 Unavailable", `{"message":"restarting"}`), "restarting", true},
		"no body":            {response("502 Bad Gateway", ""), "502 Bad Gateway", false},
		"no response":        {"", "EOF", true},
		"malformed response": {"nonsense\r\n", "net/http: ", true},
		"error in stream":    {response("200 OK", `{"stream":"a"}{"errorDetail":{"message":"failed"}}`), "failed", false},
		"truncated stream":   {response("200 OK", `{"stream":`), "unexpected EOF", true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				conn, _, _ := http.NewResponseController(w).Hijack()
				fmt.Fprint(conn, c.response)
				_ = conn.Close()
			}))
			defer server.Close()
			api, err := New("tcp://"+server.Listener.Addr().String(), client.WithVersion("1.41"))
			if err != nil {
				t.Fatal(err)
			}
			res, err := api.ImageBuild(t.Context(), nil, build.ImageBuildOptions{BuildArgs: map[string]*string{"A": new("private")}})
			if err == nil {
				err = ReadProgress(res.Body, func(Message) {})
			}
			got := fmt.Sprint(Cause(err))
			if !strings.HasPrefix(got, c.want) || strings.Contains(got, "private") || Unavailable(err) != c.unavailable {
				t.Errorf("got %q, unavailable: %t", got, Unavailable(err))
			}
		})
	}
}
