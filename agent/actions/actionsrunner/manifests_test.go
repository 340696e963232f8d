package actionsrunner

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// setupAction reads a file as @actions/http-client does, and follows a tree to its manifest as
// @actions/tool-cache does. Its agent connects to the test's server for every host.
const setupAction = `const https = require("https");
const env = process.env;
const agent = new https.Agent();
agent.createConnection = () => require("net").connect(new URL(env.SERVER).port, "127.0.0.1");
const headers = { "user-agent": env.CLIENT, accept: env.ACCEPT, ...(env.AUTH && { authorization: env.AUTH }) };
const get = (address) => new Promise((resolve, reject) => {
  const { host, pathname, search } = new URL(address);
  https.request({ host, port: 443, path: pathname + search, method: "GET", headers, agent }, (response) => {
    let body = "";
    response.on("data", (data) => (body += data)).on("end", () => resolve(body));
  }).on("error", reject).end();
});
get("https://api.github.com/repos/actions/tool/" + env.RESOURCE)
  .then((body) => (body.startsWith("{") ? get(JSON.parse(body).tree[0].url) : body))
  .then((body) => console.log("=" + body), () => console.log("=error"));`

func TestSetupActionsNeedNoTokenForTheirManifests(t *testing.T) {
	needs.Program(t, "node")
	const (
		tree, file = "git/trees/main", "contents/src/versions.json?ref=v2"
		rawType    = "application/vnd.github.VERSION.raw"
		manifest   = "raw.githubusercontent.com/actions/tool/main/versions-manifest.json"
		api        = "api.github.com/repos/actions/tool/"
	)
	for _, c := range []struct {
		name, client, accept, resource, auth string
		// rawStatus and apiStatus are the hosts' answers. With 0, a host closes the connection.
		rawStatus, apiStatus int
		want                 string
	}{
		{name: "a manifest", client: "tool-cache", resource: tree, rawStatus: 200, want: manifest},
		{name: "the job's token", client: "tool-cache", resource: tree, auth: "token job-token", rawStatus: 200, want: manifest},
		{name: "a file", accept: rawType, resource: file, rawStatus: 200, want: "raw.githubusercontent.com/actions/tool/v2/src/versions.json"},
		{name: "the raw host refuses", client: "tool-cache", resource: tree, rawStatus: 429, apiStatus: 200, want: api + tree},
		{name: "the raw host is unreachable", accept: rawType, resource: file, auth: "token job-token", apiStatus: 200, want: api + file},
		{name: "both hosts are unreachable", client: "tool-cache", resource: tree, want: "error"},
		{name: "another token", client: "tool-cache", resource: tree, auth: "token own", rawStatus: 200, apiStatus: 200, want: api + tree + " token own"},
		{name: "another client's tree", client: "octokit", resource: tree, rawStatus: 200, apiStatus: 200, want: api + tree},
		{name: "a file's metadata", accept: "application/json", resource: file, rawStatus: 200, apiStatus: 200, want: api + file},
	} {
		t.Run(c.name, func(t *testing.T) {
			var mu sync.Mutex
			apiRequests := 0
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				mu.Lock()
				defer mu.Unlock()
				status := c.rawStatus
				if r.Host == "api.github.com" {
					status = c.apiStatus
					apiRequests++
				}
				if status == 0 {
					panic(http.ErrAbortHandler)
				}
				w.WriteHeader(status)
				fmt.Fprint(w, r.Host, r.RequestURI, " ", r.Header.Get("Authorization"))
			}))
			defer server.Close()
			files := fakeActions{"a/b": {"action.yml": "runs: { using: node20, main: main.js }", "main.js": setupAction}}
			const step = `steps: [{ uses: a/b@v1, env: { ACTIONS_RUNTIME_TOKEN: job-token, SERVER: %q, CLIENT: %q, ACCEPT: %q, RESOURCE: %q, AUTH: %q } }]`
			got := (&trial{actions: files}).passes(t, fmt.Sprintf(step, server.URL, c.client, c.accept, c.resource, c.auth)).printed()
			mu.Lock()
			defer mu.Unlock()
			if got != c.want || (apiRequests == 0) != strings.HasPrefix(c.want, "raw.") {
				t.Errorf("got %q after %d requests to the API, want %q", got, apiRequests, c.want)
			}
		})
	}
}
