package githubtest

import (
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
)

var _ forgetest.Host = (*Server)(nil)

func (s *Server) lock() (unlock func()) {
	s.mu.Lock()
	return s.mu.Unlock
}

// Config implements forgetest.Host.
func (s *Server) Config() forge.Config {
	if s.mode == Token {
		return forge.Config{Kind: forge.GitHub, URL: s.URL, Token: s.Token(forgetest.BotLogin)}
	}
	key := pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(s.key)})
	return forge.Config{Kind: forge.GitHub, URL: s.URL, AppID: AppID, AppKey: string(key)}
}

// Token implements forgetest.Host.
func (s *Server) Token(login string) string { return "ghp_token_of_" + login }

func (s *Server) create(t testing.TB, name string, permissions map[string]forge.Permission) *repository {
	t.Helper()
	r := &repository{
		id: s.next(), name: name, url: s.URL + "/" + name, dir: filepath.Join(s.root, name+".git"), permissions: permissions,
		statuses: map[string][]object{}, checks: map[string][]object{}, reported: map[string][]forgetest.Reported{},
	}
	must(t, os.MkdirAll(r.dir, 0o755))
	if _, ok := r.git("init", "--quiet", "--bare", "--template=", "--initial-branch=main"); !ok {
		t.Fatalf("cannot create %s", r.dir)
	}
	s.repos[name] = r
	return r
}

// CreateRepo implements forgetest.Host. The name must be in lower case.
func (s *Server) CreateRepo(t testing.TB, name string) string {
	t.Helper()
	defer s.lock()()
	return s.create(t, forgetest.Owner+"/"+name, map[string]forge.Permission{
		forgetest.Owner: admin, forgetest.BotLogin: admin, appLogin: write, forgetest.Writer: write, forgetest.Reader: read,
	}).name
}

// Fork implements forgetest.Host. Slipway has no access to the fork.
func (s *Server) Fork(t testing.TB, repo, login string) string {
	t.Helper()
	defer s.lock()()
	fork := s.create(t, login+"/"+path.Base(repo), map[string]forge.Permission{login: admin})
	if _, ok := fork.git("fetch", "--quiet", s.repos[repo].dir, "refs/heads/*:refs/heads/*"); !ok {
		t.Fatalf("cannot fork %s", repo)
	}
	return fork.name
}

// GitURL implements forgetest.Host.
func (s *Server) GitURL(repo, login string) string {
	return strings.Replace(s.URL, "://", "://"+login+":"+s.Token(login)+"@", 1) + "/" + repo + ".git"
}

// OpenPullRequest implements forgetest.Host.
func (s *Server) OpenPullRequest(_ testing.TB, repo, login, headRepo, branch, title string) int {
	defer s.lock()()
	r := s.repos[repo]
	p := &issue{number: len(r.issues) + 1, title: title, author: login, head: s.repos[headRepo], branch: branch}
	p.base, p.created = "main", time.Now()
	r.issues = append(r.issues, p)
	s.syncPull(r, p)
	s.sendPull(r, login, "opened", p)
	return p.number
}

// ClosePullRequest implements forgetest.Host.
func (s *Server) ClosePullRequest(_ testing.TB, repo string, number int) {
	defer s.lock()()
	p := s.repos[repo].issue(int64(number))
	p.closed, p.updated = true, time.Now()
	s.sendPull(s.repos[repo], forgetest.Owner, "closed", p)
}

// OpenIssue implements forgetest.Host.
func (s *Server) OpenIssue(_ testing.TB, repo string) int {
	defer s.lock()()
	r := s.repos[repo]
	r.issues = append(r.issues, &issue{number: len(r.issues) + 1, author: forgetest.Owner})
	return len(r.issues)
}

// AddComment implements forgetest.Host.
func (s *Server) AddComment(_ testing.TB, repo string, number int, login, body string) int64 {
	defer s.lock()()
	return s.addComment(s.repos[repo], s.repos[repo].issue(int64(number)), login, body).id
}

// EditComment implements forgetest.Host.
func (s *Server) EditComment(_ testing.TB, repo string, id int64, body string) {
	defer s.lock()()
	s.editComment(s.repos[repo], s.repos[repo].comment(id), forgetest.Owner, body)
}

// Comments implements forgetest.Host.
func (s *Server) Comments(_ testing.TB, repo string, number int) (comments []forge.Comment) {
	defer s.lock()()
	for _, c := range s.repos[repo].comments {
		if c.issue.number == number {
			comments = append(comments, forge.Comment{ID: c.id, Number: number, Author: forge.User{Login: c.author}, Body: c.body})
		}
	}
	return comments
}

// Statuses implements forgetest.Host.
func (s *Server) Statuses(_ testing.TB, repo, commit string) []forgetest.Reported {
	defer s.lock()()
	return slices.Clone(s.repos[repo].reported[commit])
}

// Hooks implements forgetest.Host.
func (s *Server) Hooks(_ testing.TB, repo string) (urls []string) {
	defer s.lock()()
	for _, h := range s.hooksFor(s.repos[repo], "push") {
		urls = append(urls, h.url)
	}
	return urls
}

// Check is a stored check run.
type Check struct {
	Name, Status, Conclusion string
	Output                   struct {
		Title, Summary string
		Annotations    []Annotation
	}
}

// Annotation is an annotation of a Check.
type Annotation struct {
	Path    string
	Line    int `json:"start_line"`
	Column  int `json:"start_column"`
	Message string
}

// Checks returns the check runs of a commit, oldest first.
func (s *Server) Checks(t testing.TB, repo, commit string) (checks []Check) {
	t.Helper()
	defer s.lock()()
	data, err := json.Marshal(s.repos[repo].checks[commit])
	must(t, err)
	must(t, json.Unmarshal(data, &checks))
	return checks
}

// Rerun presses the re-run button of the newest check with this name, or with the
// name "" that of all checks.
func (s *Server) Rerun(t testing.TB, repo, commit, name, login string) {
	t.Helper()
	defer s.lock()()
	r, event := s.repos[repo], "check_suite"
	subject := object{"head_sha": commit, "app": object{"id": AppID}}
	if name != "" {
		event = "check_run"
		for _, check := range r.checks[commit] {
			if check["name"] == name {
				subject["id"], subject["name"], subject["external_id"] = check["id"], name, check["external_id"]
			}
		}
		if subject["id"] == nil {
			t.Fatalf("commit %s has no check %s", commit, name)
		}
	}
	s.deliver(r, event, s.payload(r, login, event, object{"action": "rerequested", event: subject}))
}

// RevokeTokens revokes the App's installation tokens.
func (s *Server) RevokeTokens() {
	defer s.lock()()
	maps.DeleteFunc(s.tokens, func(_ string, caller identity) bool { return caller.installation })
}

// Reinstall replaces the App's installation with one that gets these events.
func (s *Server) Reinstall(events ...string) {
	s.RevokeTokens()
	defer s.lock()()
	s.installation++
	s.appEvents = events
}

// RateLimit refuses all API requests until a time.
func (s *Server) RateLimit(until time.Time) {
	defer s.lock()()
	s.limitedUntil = until
}

// Requests returns the API requests since its last call, each in the form
// "304 GET /repos/{owner}/{repo}".
func (s *Server) Requests() []string {
	defer s.lock()()
	requests := s.requests
	s.requests = nil
	return requests
}
