package githubtest

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
)

// Virtual is a Server without a network, for long simulations on the clock of testing/synctest. It is
// the http.RoundTripper of its clients. It repeats the responses about a repository until that gets
// a write or sends an event, so a test must change repositories only in ways that have a webhook.
type Virtual struct{ *Server }

// NewVirtual returns a Virtual that delivers its webhooks to a handler.
func NewVirtual(t testing.TB, mode Mode, webhooks http.Handler) Virtual {
	t.Helper()
	s := newServer(t, mode)
	s.URL, s.client = "https://github.test", &http.Client{Transport: handlerTransport{webhooks}}
	s.rendered = map[[32]byte][]byte{}
	t.Cleanup(s.sending.Wait)
	return Virtual{s}
}

// RoundTrip implements http.RoundTripper.
func (v Virtual) RoundTrip(r *http.Request) (*http.Response, error) {
	return handlerTransport{v.Server}.RoundTrip(r)
}

type handlerTransport struct{ http.Handler }

func (h handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	if r.Body == nil {
		r.Body = http.NoBody
	}
	w := httptest.NewRecorder()
	w.Header().Set("Date", time.Now().UTC().Format(http.TimeFormat))
	h.ServeHTTP(w, r)
	return w.Result(), nil
}

// Push adds a commit with these files to a branch, as a user's push would, and returns it. A new branch starts at main.
func (v Virtual) Push(t testing.TB, repo, login, branch string, files map[string]string) string {
	t.Helper()
	defer v.lock()()
	r, ref := v.repos[repo], forge.BranchPrefix+branch
	before := r.refs()
	var script strings.Builder
	fmt.Fprintf(&script, "commit %s\ncommitter %s <user@github.invalid> %d +0000\ndata <<END\nChange %d\nEND\n", ref, login, time.Now().Unix(), v.next())
	for _, parent := range []string{ref, forge.BranchPrefix + "main"} {
		if before[parent].commit != "" {
			fmt.Fprintf(&script, "from %s\n", before[parent].commit)
			break
		}
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		fmt.Fprintf(&script, "M 644 inline %s\ndata %d\n%s\n", name, len(files[name]), files[name])
	}
	cmd := exec.Command("git", "fast-import", "--quiet")
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "GIT_DIR=" + r.dir, "GIT_CONFIG_NOSYSTEM=1", "GIT_CONFIG_GLOBAL=/dev/null"}
	cmd.Stdin = strings.NewReader(script.String())
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("cannot commit to %s: %v: %s", repo, err, out)
	}
	after := r.refs()[ref]
	v.recordPush(r, login, ref, after.commit)
	v.sendPush(r, login, ref, before[ref], after)
	v.movePulls(r, login, ref, after.commit)
	return after.commit
}

// AddClosedPullRequests gives a repository the history of one that has been in use for years.
func (v Virtual) AddClosedPullRequests(repo, author string, count int) {
	defer v.lock()()
	r, old := v.repos[repo], time.Now().AddDate(0, -1, 0)
	commit := r.refs()[forge.BranchPrefix+"main"].commit
	for range count {
		r.issues = append(r.issues, &issue{
			number: len(r.issues) + 1, title: "Update the dependencies", author: author, closed: true, created: old, updated: old,
			head: r, branch: "old", base: "main", headCommit: commit, baseCommit: commit,
		})
	}
	r.responses = nil
}

// Usage is what clients have requested from a Server.
type Usage struct {
	// Requests includes those that were answered with 304.
	Requests int
	// Counted has the requests that the primary limit counts, by repository.
	Counted map[string]int
	Writes  int
	// Refused has the requests that exceeded a limit, by its name.
	Refused map[string]int
	// Largest is the size of the largest response.
	Largest int
}

// TakeUsage returns the usage since its last call.
func (v Virtual) TakeUsage() Usage {
	defer v.lock()()
	usage := v.usage
	v.usage, v.requests = newUsage(), nil
	return usage
}

func newUsage() Usage { return Usage{Counted: map[string]int{}, Refused: map[string]int{}} }
