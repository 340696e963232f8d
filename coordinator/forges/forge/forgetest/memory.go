// Package forgetest provides an in-memory forge for unit tests, and the
// conformance suite that every implementation of package forge must pass.
package forgetest

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
)

// BotLogin is the account that a Memory acts as.
const BotLogin = "slipway-bot"

// Memory is an in-memory forge.Hosted. This file has the methods with which a
// test plays the users. They panic on misuse, and return the event that a real
// forge would send; the test decides whether and when to deliver it (see Sign).
// Memory reads the time with time.Now, so it works inside testing/synctest.
type Memory struct {
	mu     sync.Mutex
	repos  map[string]*memoryRepo
	users  map[string]int64
	serial int64
	fault  func(ctx context.Context, method string) error
}

type memoryRepo struct {
	info        forge.Repository
	refs        map[string]string
	commits     map[string]memoryCommit
	pulls       []forge.PullRequest
	comments    []memoryComment
	statuses    map[string][]forge.Status
	permissions map[string]forge.Permission
	hooks       map[string]string
	// These are by the number of the pull request.
	reviews   map[int][]forge.Review
	retargets map[int][]time.Time
	pushers   map[int][]string
	upToDate  bool
}

type memoryCommit struct {
	forge.Commit
	parent string
	files  map[string]string
}

type memoryComment struct {
	forge.Comment
	marker  string
	updated time.Time
}

// NewMemory returns a forge with these empty private repositories. Their default
// branch is "main".
func NewMemory(repos ...string) *Memory {
	m := &Memory{repos: map[string]*memoryRepo{}, users: map[string]int64{}}
	for _, name := range repos {
		m.AddRepo(name)
	}
	return m
}

// AddRepo creates an empty private repository.
func (m *Memory) AddRepo(name string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	web := "https://forge.test/" + name
	m.repos[name] = &memoryRepo{
		info: forge.Repository{ID: m.next(), Name: name, DefaultBranch: "main", CloneURL: web + ".git", WebURL: web, Private: true},
		refs: map[string]string{}, commits: map[string]memoryCommit{}, statuses: map[string][]forge.Status{},
		permissions: map[string]forge.Permission{}, hooks: map[string]string{},
		reviews: map[int][]forge.Review{}, retargets: map[int][]time.Time{}, pushers: map[int][]string{},
	}
}

// Rename renames a repository. Like a real forge, it answers reads of the former name and refuses writes.
func (m *Memory) Rename(repo, name string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	r, web := m.repos[repo], "https://forge.test/"+name
	m.repos[name], r.info.Name, r.info.CloneURL, r.info.WebURL = r, name, web+".git", web
}

// Plain returns m with only the methods of forge.Forge, as a stand-in for plain git.
func (m *Memory) Plain() forge.Forge { return struct{ forge.Forge }{m} }

// Fail installs a function that is called with the method's name before each call
// that would send a request. If it returns an error, so does the call. Nil removes it.
func (m *Memory) Fail(fault func(method string) error) {
	if fault == nil {
		m.Intercept(nil)
		return
	}
	m.Intercept(func(_ context.Context, method string) error { return fault(method) })
}

// Intercept is Fail for a function that needs the call's context.
func (m *Memory) Intercept(fault func(ctx context.Context, method string) error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.fault = fault
}

// Grant sets a user's permission, and returns the user's token for VerifyAdmin.
func (m *Memory) Grant(repo, login string, permission forge.Permission) (token string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.repos[repo].permissions[login] = permission
	return "token-of-" + login
}

// Push adds a commit to a branch, and creates a missing branch from main. An
// empty content deletes the file. Event.After is the new commit. Open pull
// requests from the branch move too; PullRequestEvent returns their event.
func (m *Memory) Push(repo, branch string, files map[string]string) forge.Event {
	m.mu.Lock()
	defer m.mu.Unlock()
	r, ref := m.repos[repo], forge.BranchPrefix+branch
	parent, ok := r.refs[ref]
	if !ok {
		parent = r.refs[forge.BranchPrefix+"main"]
	}
	commit := m.commit(r, parent, files)
	for i := range r.pulls {
		if p := &r.pulls[i]; p.Open && !p.Fork && p.HeadBranch == branch {
			p.HeadCommit, p.Updated = commit, time.Now()
		}
	}
	return m.setRef(r, forge.EventPush, ref, commit)
}

// SetMessage replaces the message of a commit.
func (m *Memory) SetMessage(repo, commit, message string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.repos[repo].commits[commit]
	c.Message = message
	m.repos[repo].commits[commit] = c
}

// SetRef points a full ref at a commit: it creates a tag or a branch, or forces a
// push. An empty commit deletes the ref.
func (m *Memory) SetRef(repo, ref, commit string) forge.Event {
	m.mu.Lock()
	defer m.mu.Unlock()
	kind := forge.EventPush
	if strings.HasPrefix(ref, forge.TagPrefix) {
		kind = forge.EventTag
	}
	return m.setRef(m.repos[repo], kind, ref, commit)
}

// OpenPullRequest opens a pull request from an existing branch into main.
func (m *Memory) OpenPullRequest(repo, author, branch string) forge.Event {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.repos[repo]
	return m.open(r, author, repo, branch, r.refs[forge.BranchPrefix+branch])
}

// OpenForkPullRequest opens a pull request into main with one commit of the
// author's fork.
func (m *Memory) OpenForkPullRequest(repo, author, branch string, files map[string]string) forge.Event {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.repos[repo]
	return m.open(r, author, author+"/fork", branch, m.commit(r, r.refs[forge.BranchPrefix+"main"], files))
}

// PushToFork adds a commit to a fork's pull request.
func (m *Memory) PushToFork(repo string, number int, files map[string]string) forge.Event {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.repos[repo]
	p := &r.pulls[number-1]
	p.HeadCommit, p.Updated = m.commit(r, p.HeadCommit, files), time.Now()
	return m.pullEvent(r, *p, forge.ActionSynchronize)
}

// ClosePullRequest closes a pull request without merging it.
func (m *Memory) ClosePullRequest(repo string, number int) forge.Event {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.repos[repo]
	p := &r.pulls[number-1]
	p.Open, p.Updated = false, time.Now()
	return m.pullEvent(r, *p, forge.ActionClosed)
}

// PullRequestEvent returns a new event with the pull request's current state.
func (m *Memory) PullRequestEvent(repo string, number int, action string) forge.Event {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.pullEvent(m.repos[repo], m.repos[repo].pulls[number-1], action)
}

// AddComment adds a user's comment to a pull request.
func (m *Memory) AddComment(repo string, number int, author, body string) forge.Event {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.repos[repo]
	comment := m.comment(r, number, author, "", body)
	event := m.event(r, forge.EventComment, author)
	event.Action, event.Comment = "created", &comment
	return event
}

// EditComment replaces the text of a comment.
func (m *Memory) EditComment(repo string, id int64, body string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	comments := m.repos[repo].comments
	c := &comments[slices.IndexFunc(comments, func(c memoryComment) bool { return c.ID == id })]
	c.Body, c.Edited, c.updated = body, true, time.Now()
}

// RequestRerun returns the event of a user who presses a re-run button.
func (m *Memory) RequestRerun(repo, sender string, rerun forge.Rerun) forge.Event {
	m.mu.Lock()
	defer m.mu.Unlock()
	event := m.event(m.repos[repo], forge.EventRerun, sender)
	event.Action, event.Rerun = "rerequested", &rerun
	return event
}

// Statuses returns every status that was written to a commit, oldest first.
func (m *Memory) Statuses(repo, commit string) []forge.Status {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.repos[repo].statuses[commit])
}

// Status returns a commit's current status of that name, or the zero value.
func (m *Memory) Status(repo, commit, name string) forge.Status {
	return latest(m.Statuses(repo, commit), name)
}

// Comments returns the comments of a pull request, oldest first.
func (m *Memory) Comments(repo string, number int) []forge.Comment {
	m.mu.Lock()
	defer m.mu.Unlock()
	var comments []forge.Comment
	for _, c := range m.repos[repo].comments {
		if c.Number == number {
			comments = append(comments, c.Comment)
		}
	}
	return comments
}

// Hooks returns the secret of each installed webhook, by URL.
func (m *Memory) Hooks(repo string) map[string]string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.repos[repo].hooks)
}

const signatureHeader = "X-Memory-Signature"

// Sign encodes an event as a delivery that Memory.ParseWebhook accepts.
func Sign(event forge.Event, secret string) (http.Header, []byte) {
	body, err := json.Marshal(event)
	if err != nil {
		panic(err)
	}
	return http.Header{"Content-Type": {"application/json"}, signatureHeader: {Signature(body, secret)}}, body
}

// Signature returns the hexadecimal HMAC-SHA256 with which forges sign a body.
func Signature(body []byte, secret string) string {
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write(body)
	return hex.EncodeToString(mac.Sum(nil))
}

func latest(statuses []forge.Status, name string) forge.Status {
	for _, s := range slices.Backward(statuses) {
		if s.Name == name {
			return s
		}
	}
	return forge.Status{}
}

func (m *Memory) next() int64 {
	m.serial++
	return m.serial
}

func (m *Memory) user(login string) forge.User {
	if m.users[login] == 0 {
		m.users[login] = m.next()
	}
	return forge.User{ID: m.users[login], Login: login}
}

func (m *Memory) commit(r *memoryRepo, parent string, changes map[string]string) string {
	files := map[string]string{}
	maps.Copy(files, r.commits[parent].files)
	maps.Copy(files, changes)
	maps.DeleteFunc(files, func(_, content string) bool { return content == "" })
	sha := Signature(fmt.Append(nil, m.next()), "")[:40]
	r.commits[sha] = memoryCommit{forge.Commit{SHA: sha, Message: "Change files", Author: "Developer", Time: time.Now()}, parent, files}
	return sha
}

func (m *Memory) event(r *memoryRepo, kind forge.EventKind, sender string) forge.Event {
	return forge.Event{
		Delivery: fmt.Sprint("delivery-", m.next()), Kind: kind, Name: string(kind),
		Repo: r.info.Name, RepoID: r.info.ID, Sender: m.user(sender),
	}
}

func (m *Memory) setRef(r *memoryRepo, kind forge.EventKind, ref, commit string) forge.Event {
	event := m.event(r, kind, "developer")
	event.Ref, event.Before, event.After = ref, r.refs[ref], commit
	r.refs[ref] = commit
	if commit == "" {
		delete(r.refs, ref)
	}
	return event
}

func (m *Memory) open(r *memoryRepo, author, headRepo, branch, head string) forge.Event {
	number := len(r.pulls) + 1
	p := forge.PullRequest{
		Number: number, Title: "Merge " + branch, Author: m.user(author), WebURL: fmt.Sprint(r.info.WebURL, "/pull/", number),
		Open: true, Fork: headRepo != r.info.Name, HeadRepo: headRepo, HeadBranch: branch, HeadCommit: head,
		BaseBranch: "main", BaseCommit: r.refs[forge.BranchPrefix+"main"], Created: time.Now(), Updated: time.Now(),
	}
	r.pulls = append(r.pulls, p)
	return m.pullEvent(r, p, forge.ActionOpened)
}

func (m *Memory) pullEvent(r *memoryRepo, p forge.PullRequest, action string) forge.Event {
	event := m.event(r, forge.EventPullRequest, p.Author.Login)
	event.Action, event.PullRequest = action, &p
	return event
}

func (m *Memory) comment(r *memoryRepo, number int, author, marker, body string) forge.Comment {
	c := forge.Comment{ID: m.next(), Number: number, Author: m.user(author), Body: body, Created: time.Now()}
	c.WebURL = fmt.Sprint(r.pulls[number-1].WebURL, "#issuecomment-", c.ID)
	r.comments = append(r.comments, memoryComment{c, marker, c.Created})
	return c
}
