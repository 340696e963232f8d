package actionsrunner

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

// sampleActions print what they see on lines that start with "=".
var sampleActions = fakeActions{"a/b": {
	"js/action.yml": `{ inputs: { a.b: { default: 1.0 } }, runs: { using: node20, main: main.js, post: post.js, post-if: success() } }`,
	"js/main.js":    `console.log("=main", process.env["INPUT_A.B"]); console.log("::save-state name=s::" + process.env["INPUT_A.B"])`,
	"js/post.js":    `console.log("=post", process.env["INPUT_A.B"], process.env.STATE_s)`,
	"inner/action.yml": `runs: { using: composite, steps: [{ id: x, shell: sh, run: "echo v=${{ inputs.v }} >>$GITHUB_OUTPUT" },
  { uses: a/b/js@v1, with: { a.b: "${{ steps.x.outputs.v }}" } }] }`,
	"outer/action.yml": `runs: { using: composite, steps: [{ uses: a/b/inner@v1, with: { v: one } }, { uses: a/b/inner@v1, with: { v: two } }] }`,
	"show/action.yml": `runs: { using: composite, steps: [{ shell: sh, env: { INPUT_TAG: other },
  run: "echo =${{ job.status }} ${{ github.action_status }} ${{ inputs.tag }} $MY_INPUT_DIR ${{ steps.x.outcome }}" }] }`,
	"fail/action.yml": `runs: { using: composite, steps: [{ shell: sh, run: exit 1 }] }`,
	"soft/action.yml": `runs: { using: composite, steps: [{ uses: a/b/fail@v1, continue-on-error: "${{ inputs.soft == 'true' }}" }] }`,
	"wait/action.yml": `runs: { using: composite, steps: [{ shell: sh, run: "echo waiting; exec sleep 600" }, { shell: sh, run: echo =next },
  { shell: sh, if: cancelled(), run: echo =clean }] }`,
	"loop/action.yml": `runs: { using: composite, steps: [{ uses: a/b/loop@v1 }] }`,
	"typo/action.yml": `runs: { using: composite, steps: [{ iff: false, shell: sh, run: echo =ran }] }`,
	"curl/action.yml": `{ inputs: { token: { default: "${{ github.token }}" } },
  runs: { using: composite, steps: [{ shell: sh, run: "echo =api.github.com ${{ inputs.token }}" }] } }`,
}}

func (r *trial) printed() string {
	var lines []string
	for line := range strings.Lines(r.log.String()) {
		if text, ok := strings.CutPrefix(line, "="); ok {
			lines = append(lines, strings.TrimSpace(text))
		}
	}
	return strings.Join(lines, "|")
}

func TestStepsBehaveAsOnGitHub(t *testing.T) {
	needs.Program(t, "node")
	for _, c := range []struct{ name, steps, cancelAt, want, failure string }{
		{
			name: "filters and null", want: "guard",
			steps: `{ if: "contains(needs.*.result, 'success')", run: echo =guard }, { if: github.event.none != null, run: echo =null }`,
		},
		{name: "env is case sensitive", steps: `{ env: { v: a, V: b }, run: "echo =${{ env.v }}${{ env.V }}" }`, want: "ab"},
		{name: "env precedes if", steps: `{ if: false, env: { A: "${{ fromJSON('') }}" }, run: echo }`, failure: "env: cannot evaluate"},
		{
			name: "steps has finished steps with an id", want: "skipped,success",
			steps: `{ id: z, if: false, run: echo }, { run: echo }, { id: a, run: echo }, { id: b, run: "echo =${{ join(steps.*.outcome) }}" }`,
		},
		{name: "github.action", steps: `{ run: echo =$GITHUB_ACTION }, { run: echo =$GITHUB_ACTION }`, want: "__run|__run_2"},
		{
			name: "GITHUB_ENV is between the job and the step", want: "file abc|step",
			steps: `{ run: "printf 'LEVEL=file\nGITHUB_SHA=x' >>$GITHUB_ENV" }, { run: echo =$LEVEL $GITHUB_SHA }, { env: { LEVEL: step }, run: echo =$LEVEL }`,
		},
		{name: "nested post steps", steps: `{ uses: a/b/outer@v1 }`, want: "main one|main two|post two two|post one one"},
		{name: "post-if sees the job", steps: `{ uses: a/b/outer@v1 }, { run: exit 1 }`, want: "main one|main two", failure: "code 1"},
		{name: "a skipped step has no post", steps: `{ uses: a/b/js@v1, if: false }, { uses: a/b/js@v1 }`, want: "main 1|post 1 1"},
		{
			name: "contexts of a composite action", want: "failure success v1 dir", failure: "code 1",
			steps: `{ id: x, run: exit 1 }, { if: always(), uses: a/b/show@v1, with: { tag: v1 }, env: { MY_INPUT_DIR: dir } }`,
		},
		{name: "continue-on-error reads inputs", steps: `{ uses: a/b/soft@v1, with: { soft: true } }, { run: echo =next }`, want: "next"},
		{
			name: "a canceled composite action", cancelAt: "waiting", want: "clean|cancelled", failure: "canceled",
			steps: `{ id: w, uses: a/b/wait@v1, continue-on-error: true }, { if: always(), run: "echo =${{ steps.w.conclusion }}" }`,
		},
		{name: "always outlives a cancellation", cancelAt: "=a", steps: `{ if: always(), run: "echo =a; sleep 0.2; echo =b" }`, want: "a|b"},
		{name: "timeout of a composite action", steps: `{ uses: a/b/wait@v1, timeout-minutes: 0.002 }`, failure: "timeout-minutes"},
		{name: "recursion", steps: `{ uses: a/b/loop@v1 }`, failure: "nested deeper"},
		{name: "unknown key", steps: `{ uses: a/b/typo@v1 }`, failure: "unknown key iff"},
		{name: "bash has pipefail", steps: `{ shell: bash, run: "false | true" }`, failure: "code 1"},
		{name: "set-env is disabled", steps: `{ run: "echo ::set-env name=A::b" }`, failure: "is disabled"},
		{name: "proxy", steps: `{ env: { HTTPS_PROXY: x }, run: echo =$NO_PROXY }`, want: jobendpoint.Host},
		{name: "no default token for GitHub's API", steps: `{ uses: a/b/curl@v1 }`, want: "api.github.com"},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := (&trial{actions: sampleActions, cancelAt: c.cancelAt}).run(t, "steps: ["+c.steps+"]")
			if r.printed() != c.want || !strings.Contains(fmt.Sprint(r.err), cmp.Or(c.failure, "<nil>")) {
				t.Errorf("got %q, %v; want %q, %q\n%s", r.printed(), r.err, c.want, c.failure, &r.log)
			}
		})
	}
}

func TestTokenReachesOnlyTheEndpoint(t *testing.T) {
	needs.Program(t, "node")
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Header.Get("Authorization") != "")
	}))
	defer server.Close()
	files := fakeActions{"a/b": {"action.yml": "runs: { using: node20, main: main.mjs }", "main.mjs": `import http from "http";
const options = { headers: { Authorization: process.env.AUTH } };
console.log("=" + await (await fetch(process.env.URL, options)).text());
http.get(process.env.URL, options, (res) => res.on("data", (data) => console.log("=" + data)));`}}
	for _, c := range []struct{ name, endpoint, header, want string }{
		{"the endpoint", server.URL, "token job-token", "true|true"},
		{"another host", jobendpoint.URL, "token job-token", "false|false"},
		{"basic authentication", jobendpoint.URL, "Basic " + base64.StdEncoding.EncodeToString([]byte("x:job-token")), "false|false"},
		{"another token", jobendpoint.URL, "Bearer own", "true|true"},
	} {
		t.Run(c.name, func(t *testing.T) {
			const step = `steps: [{ uses: a/b@v1, env: { ACTIONS_RUNTIME_TOKEN: job-token, ACTIONS_RUNTIME_URL: %q, AUTH: %q, URL: %q } }]`
			got := (&trial{actions: files}).passes(t, fmt.Sprintf(step, c.endpoint, c.header, server.URL)).printed()
			if got != c.want {
				t.Errorf("the server got the header: %s, want %s", got, c.want)
			}
		})
	}
}

func TestHashFiles(t *testing.T) {
	workspace := filepath.Join(t.TempDir(), "work")
	for _, name := range []string{"a/go.sum", "a/b/go.sum", "a.txt", ".hidden/go.sum", "go.sum", "../outside"} {
		if err := writeShared(filepath.Join(workspace, name), []byte(name)); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct{ name, patterns, files string }{
		{"any depth", "**/go.sum", ".hidden/go.sum a/b/go.sum a/go.sum go.sum"},
		{"order of patterns", "go.sum ./a.txt go.sum", "go.sum a.txt"},
		{"directories", "a*", "a/b/go.sum a/go.sum a.txt"},
		{"exclusion", "a !a/b", "a/go.sum"},
		{"included again", "a !a a/b", "a/b/go.sum"},
		{"no braces", "go.{sum,mod}", ""},
		{"outside the workspace", filepath.Dir(workspace) + "/outside", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			want := ""
			all := sha256.New()
			for name := range strings.FieldsSeq(c.files) {
				digest := sha256.Sum256([]byte(name))
				all.Write(digest[:])
				want = hex.EncodeToString(all.Sum(nil))
			}
			got, err := hashFiles(t.Context(), workspace, strings.Fields(c.patterns))
			if got != want || err != nil {
				t.Errorf("got %q, %v; want the hash of %s", got, err, c.files)
			}
		})
	}
}

func TestSelfRepositoryActions(t *testing.T) {
	composite := func(step string) string { return "runs: { using: composite, steps: [{ " + step + " }] }" }
	actions := fakeActions{
		"shop/app": {"say/action.yml": composite("shell: sh, run: echo own >>seen")},
		"acme/kit": {
			"outer/action.yml": composite("uses: $/middle"), "middle/action.yml": composite("uses: $/say"),
			"say/action.yml": composite("shell: sh, run: echo kit >>seen"), "out/action.yml": composite("uses: $/../../shop/app/say"),
		},
	}
	r := (&trial{actions: actions}).passes(t, `
steps:
  - uses: $/say
  - uses: acme/kit/outer@v1
  - run: "echo '`+composite("uses: $/say")+`' >action.yml"
  - uses: ./
`)
	if got := r.file("app/app/seen"); got != "own\nkit\nown\n" {
		t.Errorf("the actions wrote %q", got)
	}
	r = (&trial{actions: actions}).run(t, "steps: [uses: acme/kit/out@v1]")
	if r.err == nil || !strings.Contains(r.err.Error(), "is not a directory of the repository") {
		t.Errorf("error = %v", r.err)
	}
}
