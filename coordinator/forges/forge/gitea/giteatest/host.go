package giteatest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
)

var _ forgetest.Host = (*Server)(nil)

type object = map[string]any

// Call sends a request such as "GET /user" to the API as a user, and fails the
// test unless it succeeds. in and out are JSON values, or nil.
func (s *Server) Call(t testing.TB, login, request string, in, out any) {
	t.Helper()
	body := s.send(t, login, request, in)
	if out != nil {
		must(t, json.Unmarshal(body, out))
	}
}

// send returns the body of the response.
func (s *Server) send(t testing.TB, login, request string, in any) []byte {
	t.Helper()
	method, path, _ := strings.Cut(request, " ")
	body, err := json.Marshal(in)
	must(t, err)
	req, err := http.NewRequestWithContext(t.Context(), method, s.URL+"/api/v1"+path, bytes.NewReader(body))
	must(t, err)
	req.Header.Set("Content-Type", "application/json")
	// A token is faster to check, but has the scopes for repositories only.
	if strings.HasPrefix(path, "/repos/") && s.tokens[login] != "" {
		req.Header.Set("Authorization", "token "+s.tokens[login])
	} else {
		req.SetBasicAuth(login, Password)
	}
	resp, err := http.DefaultClient.Do(req)
	must(t, err)
	defer resp.Body.Close()
	body, err = io.ReadAll(resp.Body)
	must(t, err)
	if resp.StatusCode >= 300 {
		t.Fatalf("Gitea: %s as %s: %s: %s", request, login, resp.Status, body)
	}
	return body
}

func list[T any](t testing.TB, s *Server, path string) (all []T) {
	t.Helper()
	for page := 1; ; page++ {
		var items []T
		s.Call(t, forgetest.Owner, fmt.Sprintf("GET %slimit=50&page=%d", path, page), nil, &items)
		if len(items) == 0 {
			return all
		}
		all = append(all, items...)
	}
}

// Config implements forgetest.Host.
func (s *Server) Config() forge.Config {
	return forge.Config{Kind: forge.Gitea, URL: s.URL, Token: s.tokens[forgetest.BotLogin]}
}

// Token implements forgetest.Host.
func (s *Server) Token(login string) string { return s.tokens[login] }

// CreateRepo implements forgetest.Host.
func (s *Server) CreateRepo(t testing.TB, name string) string {
	t.Helper()
	repo := forgetest.Owner + "/" + name
	s.Call(t, forgetest.Owner, "POST /user/repos", object{"name": name, "private": true}, nil)
	for login, permission := range map[string]string{forgetest.BotLogin: "admin", forgetest.Writer: "write", forgetest.Reader: "read"} {
		s.Call(t, forgetest.Owner, "PUT /repos/"+repo+"/collaborators/"+login, object{"permission": permission}, nil)
	}
	return repo
}

// AwaitFirstPush waits until Gitea has processed the first push to a repository,
// which it does in the background. Until then it treats the repository as empty.
func (s *Server) AwaitFirstPush(t testing.TB, repo string) {
	t.Helper()
	for tick, deadline := time.Tick(50*time.Millisecond), time.Now().Add(time.Minute); time.Now().Before(deadline); <-tick {
		var info struct{ Empty bool }
		if s.Call(t, forgetest.Owner, "GET /repos/"+repo, nil, &info); !info.Empty {
			return
		}
	}
	t.Fatalf("Gitea still shows %s as empty", repo)
}

// Fork implements forgetest.Host.
func (s *Server) Fork(t testing.TB, repo, login string) string {
	t.Helper()
	s.AwaitFirstPush(t, repo)
	var fork struct {
		FullName string `json:"full_name"`
	}
	s.Call(t, login, "POST /repos/"+repo+"/forks", object{}, &fork)
	return fork.FullName
}

// GitURL implements forgetest.Host.
func (s *Server) GitURL(repo, login string) string {
	return strings.Replace(s.URL, "://", "://"+login+":"+s.tokens[login]+"@", 1) + "/" + repo + ".git"
}

// OpenPullRequest implements forgetest.Host.
func (s *Server) OpenPullRequest(t testing.TB, repo, login, headRepo, branch, title string) int {
	t.Helper()
	s.AwaitFirstPush(t, repo)
	if headRepo != repo {
		branch = strings.Split(headRepo, "/")[0] + ":" + branch
	}
	var pull struct{ Number int }
	s.Call(t, login, "POST /repos/"+repo+"/pulls", object{"head": branch, "base": "main", "title": title}, &pull)
	return pull.Number
}

// ClosePullRequest implements forgetest.Host.
func (s *Server) ClosePullRequest(t testing.TB, repo string, number int) {
	t.Helper()
	s.Call(t, forgetest.Owner, fmt.Sprintf("PATCH /repos/%s/pulls/%d", repo, number), object{"state": "closed"}, nil)
}

// OpenIssue implements forgetest.Host.
func (s *Server) OpenIssue(t testing.TB, repo string) int {
	t.Helper()
	var issue struct{ Number int }
	s.Call(t, forgetest.Owner, "POST /repos/"+repo+"/issues", object{"title": "An issue"}, &issue)
	return issue.Number
}

// AddComment implements forgetest.Host.
func (s *Server) AddComment(t testing.TB, repo string, number int, login, body string) int64 {
	t.Helper()
	var comment struct{ ID int64 }
	s.Call(t, login, fmt.Sprintf("POST /repos/%s/issues/%d/comments", repo, number), object{"body": body}, &comment)
	return comment.ID
}

// EditComment implements forgetest.Host.
func (s *Server) EditComment(t testing.TB, repo string, id int64, body string) {
	t.Helper()
	s.Call(t, forgetest.Owner, fmt.Sprintf("PATCH /repos/%s/issues/comments/%d", repo, id), object{"body": body}, nil)
}

// Comments implements forgetest.Host.
func (s *Server) Comments(t testing.TB, repo string, number int) (comments []forge.Comment) {
	t.Helper()
	var found []struct {
		ID   int64
		User forge.User
		Body string
	}
	s.Call(t, forgetest.Owner, fmt.Sprintf("GET /repos/%s/issues/%d/comments", repo, number), nil, &found)
	for _, c := range found {
		comments = append(comments, forge.Comment{ID: c.ID, Number: number, Author: c.User, Body: c.Body})
	}
	return comments
}

// Statuses implements forgetest.Host.
func (s *Server) Statuses(t testing.TB, repo, commit string) (statuses []forgetest.Reported) {
	t.Helper()
	type status struct {
		ID                           int64
		Context, Status, Description string
		URL                          string `json:"target_url"`
	}
	found := list[status](t, s, "/repos/"+repo+"/statuses/"+commit+"?sort=highestindex&")
	slices.SortFunc(found, func(a, b status) int { return cmp.Compare(a.ID, b.ID) })
	for _, f := range slices.Compact(found) {
		statuses = append(statuses, forgetest.Reported{Name: f.Context, State: f.Status, Description: f.Description, URL: f.URL})
	}
	return statuses
}

// Hooks implements forgetest.Host.
func (s *Server) Hooks(t testing.TB, repo string) (urls []string) {
	t.Helper()
	for _, hook := range list[struct{ Config struct{ URL string } }](t, s, "/repos/"+repo+"/hooks?") {
		urls = append(urls, hook.Config.URL)
	}
	return urls
}
