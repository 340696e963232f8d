package main

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/cgi"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

const stubRepo = "bench/app"

type object = map[string]any

// forgeStub answers the Gitea requests of a push from memory, so that the figures
// show Slipway's time and not a forge's. Checkouts fetch from a real repository.
type forgeStub struct {
	server *httptest.Server
	dir    string
	// unused has the commits that no push has published yet.
	unused []string

	mu       sync.Mutex
	hook     struct{ URL, Secret string }
	branches map[string]string
	pushes   map[string]*push // by commit
	files    map[string]string
}

// push is a published commit.
type push struct {
	branch, commit string
	// workflow names the workflow file, and the tree that holds it.
	workflow string
	// statuses is what Slipway has posted; done closes with the first final one.
	statuses []object
	done     chan struct{}
}

// startForgeStub prepares a repository with commits for so many pushes.
func startForgeStub(ctx context.Context, home string, pushes int) (*forgeStub, error) {
	root, err := os.MkdirTemp(home, "forge")
	if err != nil {
		return nil, err
	}
	s := &forgeStub{dir: filepath.Join(root, stubRepo+".git"), branches: map[string]string{}, pushes: map[string]*push{}, files: map[string]string{}}
	// The commits are on no branch, so that an agent has to fetch each when it runs.
	var script strings.Builder
	for i := range pushes {
		fmt.Fprintf(&script, "commit refs/unused/%d\ncommitter Bench <bench@example.com> 0 +0000\ndata 0\nM 644 inline file\ndata <<END\n%[1]d\nEND\n", i)
	}
	var commits []byte
	for _, args := range [][]string{{"init", "--quiet", "--bare"}, {"fast-import", "--quiet"}, {"pack-refs", "--all"}, {"rev-parse", "--all"}} {
		cmd := exec.CommandContext(ctx, "git", append([]string{"--git-dir", s.dir}, args...)...)
		cmd.Stdin = strings.NewReader(script.String())
		if err = os.MkdirAll(s.dir, 0o755); err == nil {
			commits, err = cmd.Output()
		}
		if err != nil {
			return nil, fmt.Errorf("git %s: %w", args[0], err)
		}
	}
	s.unused = strings.Fields(string(commits))
	git, err := exec.LookPath("git")
	if err != nil {
		return nil, err
	}
	mux := http.NewServeMux()
	mux.Handle("/"+stubRepo+".git/", &cgi.Handler{Path: git, Args: []string{"http-backend"}, Env: []string{"GIT_PROJECT_ROOT=" + root, "GIT_HTTP_EXPORT_ALL=1"}})
	for pattern, answer := range s.routes() {
		mux.HandleFunc(strings.Replace(pattern, "REPO", "/api/v1/repos/"+stubRepo, 1), func(w http.ResponseWriter, r *http.Request) {
			s.mu.Lock()
			body, _ := json.Marshal(answer(r))
			s.mu.Unlock()
			_, _ = w.Write(body)
		})
	}
	s.server = httptest.NewServer(mux)
	return s, nil
}

func (s *forgeStub) routes() map[string]func(*http.Request) any {
	empty := func(*http.Request) any { return []object{} }
	return map[string]func(*http.Request) any{
		"GET /api/v1/user": func(*http.Request) any { return object{"id": 1, "login": "slipway"} },
		"GET REPO":         func(*http.Request) any { return object{"id": 1, "full_name": stubRepo, "default_branch": "main"} },
		"GET REPO/tags":    empty, "GET REPO/pulls": empty, "GET REPO/issues/comments": empty, "GET REPO/hooks": empty,
		"POST REPO/hooks": func(r *http.Request) any {
			_ = json.NewDecoder(r.Body).Decode(&struct{ Config any }{&s.hook})
			return object{"id": 1}
		},
		"GET REPO/git/refs/{prefix...}": func(r *http.Request) any {
			refs := []object{}
			for branch, commit := range s.branches {
				if strings.HasPrefix("heads/"+branch, r.PathValue("prefix")) {
					refs = append(refs, object{"ref": "refs/heads/" + branch, "object": object{"sha": commit}})
				}
			}
			return refs
		},
		"GET REPO/git/commits/{sha}": func(r *http.Request) any { return object{"sha": r.PathValue("sha")} },
		"GET REPO/git/trees/{sha}": func(r *http.Request) any {
			sha := r.PathValue("sha")
			if p := s.pushes[sha]; p != nil {
				return object{"tree": []object{{"path": ".slipway", "mode": "040000", "type": "tree", "sha": p.workflow}}}
			}
			return object{"tree": []object{{"path": "bench.yaml", "mode": "100644", "type": "blob", "sha": sha, "size": len(s.files[sha])}}}
		},
		"GET REPO/git/blobs/{sha}": func(r *http.Request) any { return object{"content": []byte(s.files[r.PathValue("sha")])} },
		"GET REPO/statuses/{sha}":  func(r *http.Request) any { return s.pushes[r.PathValue("sha")].statuses },
		"POST REPO/statuses/{sha}": func(r *http.Request) any {
			p := s.pushes[r.PathValue("sha")]
			status := object{"id": len(p.statuses) + 1}
			_ = json.NewDecoder(r.Body).Decode(&status)
			status["status"], p.statuses = status["state"], append(p.statuses, status)
			select {
			case <-p.done:
			default:
				if status["state"] != "pending" {
					close(p.done)
				}
			}
			return status
		},
	}
}

// push moves a branch to a new commit with a workflow, and delivers the webhook.
func (s *forgeStub) push(ctx context.Context, branch, yaml string) (*push, error) {
	s.mu.Lock()
	p := &push{branch: branch, commit: s.unused[0], workflow: fmt.Sprintf("%.20x", sha256.Sum256([]byte(yaml))), done: make(chan struct{})}
	s.unused, s.branches[branch], s.pushes[p.commit], s.files[p.workflow] = s.unused[1:], p.commit, p, yaml
	hook := s.hook
	s.mu.Unlock()

	body := fmt.Appendf(nil, `{"ref":"refs/heads/%s","after":%q,"repository":{"full_name":%q},"sender":{"login":"bench"}}`, branch, p.commit, stubRepo)
	mac := hmac.New(sha256.New, []byte(hook.Secret))
	mac.Write(body)
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second) // as long as GitHub waits
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, hook.URL, bytes.NewReader(body))
	if err != nil {
		return p, err
	}
	req.Header = http.Header{"X-Gitea-Event": {"push"}, "X-Gitea-Delivery": {p.commit}, "X-Gitea-Signature": {hex.EncodeToString(mac.Sum(nil))}}
	resp, err := s.server.Client().Do(req)
	if err != nil {
		return p, err
	}
	defer resp.Body.Close()
	if text, _ := io.ReadAll(resp.Body); resp.StatusCode != http.StatusAccepted {
		return p, fmt.Errorf("the webhook got %s: %s", resp.Status, text)
	}
	return p, nil
}

// passed waits for a push's final status. It fails unless that is a success, and all
// statuses link to one run.
func (s *forgeStub) passed(ctx context.Context, p *push) error {
	select {
	case <-p.done:
	case <-ctx.Done():
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(p.statuses) == 0 {
		return fmt.Errorf("branch %s has no status", p.branch)
	}
	last := p.statuses[len(p.statuses)-1]
	for _, status := range p.statuses {
		if last["state"] != "success" || status["target_url"] != last["target_url"] {
			return fmt.Errorf("branch %s has the statuses %v", p.branch, p.statuses)
		}
	}
	return nil
}
