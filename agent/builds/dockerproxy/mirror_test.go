package dockerproxy

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

// The engine has box:1 in each case.
func TestFailedPullOnPrivateEngine(t *testing.T) {
	t.Parallel()
	const pull = "fromImage=box&tag=1"
	for name, c := range map[string]struct {
		query, failure string
		rescued        bool
	}{
		"an outage":                   {pull, "503 Service Unavailable", true},
		"the tag in the name":         {"fromImage=docker.io/library/box:1", "toomanyrequests", true},
		"a wrong login":               {pull, "unauthorized: incorrect username or password", false},
		"a tag that the mirror lacks": {"fromImage=box&tag=2", "toomanyrequests", false},
		"another registry":            {"fromImage=a.test/library/box&tag=1", "toomanyrequests", false},
		"another platform":            {pull + "&platform=linux/arm64", "toomanyrequests", false},
	} {
		t.Run(name, func(t *testing.T) {
			engine := serveFake(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				switch {
				case r.Method == http.MethodPost:
					http.Error(w, fmt.Sprintf(`{"message": %q}`, c.failure), http.StatusInternalServerError)
				case strings.HasPrefix(r.URL.Path, "/images/"):
					fmt.Fprint(w, `{"Architecture": "amd64", "RepoDigests": ["box@sha256:own"]}`)
				case strings.HasSuffix(r.URL.Path, "/library/box:1/json"):
					fmt.Fprint(w, `{"Descriptor": {"digest": "sha256:mirrored"}}`)
				default:
					http.NotFound(w, r)
				}
			}))
			code, answer := open(t, Config{Host: engine, Private: &Private{}}).send(http.MethodPost, "/images/create?"+c.query, "")
			passed := code == http.StatusOK
			keptWithWarning := strings.Contains(answer, "box:1 may be out of date") && strings.Contains(answer, "Digest: sha256:own")
			if passed != c.rescued || keptWithWarning != c.rescued || !strings.Contains(answer, c.failure) {
				t.Errorf("got %d %s", code, answer)
			}
		})
	}
}
