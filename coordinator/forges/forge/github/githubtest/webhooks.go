package githubtest

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
)

// example returns a published payload of an event that has all of fields'
// properties, with their values replaced. So a webhook of the double cannot have a
// property that GitHub's examples lack.
func (s *Server) example(event string, fields object) object {
	for _, data := range published.examples[event] {
		var payload object
		if json.Unmarshal(data, &payload) == nil && payload["action"] == fields["action"] && overlay(payload, plain(fields).(object)) {
			return payload
		}
	}
	s.t.Errorf("GitHub double: no published %s payload has the properties of %v", event, fields)
	return fields
}

func overlay(payload, fields object) bool {
	for name, value := range fields {
		old, ok := payload[name]
		if nested, isObject := value.(object); isObject {
			target, _ := old.(object)
			ok = overlay(target, nested)
		} else if ok {
			payload[name] = value
		}
		if !ok {
			return false
		}
	}
	return true
}

// payload is example with the properties that all events have.
func (s *Server) payload(repo *repository, sender, event string, fields object) object {
	fields["repository"], fields["sender"] = repo.json(), userJSON(sender)
	return s.example(event, fields)
}

// hooksFor returns the webhooks that get an event of a repository.
func (s *Server) hooksFor(repo *repository, event string) (hooks []hook) {
	if s.appHook.url != "" && repo.permissions[appLogin] != none && (slices.Contains(s.appEvents, event) || strings.HasPrefix(event, "check_")) {
		hooks = append(hooks, s.appHook)
	}
	for _, h := range slices.Concat(repo.hooks, s.org.hooks) {
		if slices.Contains(h.events, event) {
			hooks = append(hooks, *h)
		}
	}
	return hooks
}

// deliver sends an event in the background. Like GitHub, it keeps no order, waits
// ten seconds for an answer, and does not repeat a delivery that fails.
func (s *Server) deliver(repo *repository, event string, payload object) {
	repo.responses = nil
	body, _ := json.Marshal(payload)
	for _, h := range s.hooksFor(repo, event) {
		s.sending.Go(func() {
			ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Second)
			defer cancel()
			req, err := http.NewRequestWithContext(ctx, http.MethodPost, h.url, bytes.NewReader(body))
			if err != nil {
				s.t.Errorf("GitHub double: webhook URL: %v", err)
				return
			}
			req.Header = Header(event, body, h.secret)
			req.Close = true
			if resp, err := s.client.Do(req); err == nil {
				resp.Body.Close()
			}
		})
	}
}

// Header returns the header of a new signed delivery.
func Header(event string, body []byte, secret string) http.Header {
	header := http.Header{}
	header.Set("Content-Type", "application/json")
	header.Set("X-GitHub-Event", event)
	header.Set("X-GitHub-Delivery", rand.Text())
	header.Set("X-Hub-Signature-256", "sha256="+forgetest.Signature(body, secret))
	return header
}

func (s *Server) sendPush(repo *repository, sender, ref string, before, after gitRef) {
	zero := strings.Repeat("0", 40)
	fields := object{
		"ref": ref, "before": cmp.Or(before.sha, zero), "after": cmp.Or(after.sha, zero),
		"created": before.sha == "", "deleted": after.sha == "", "head_commit": nil, "commits": []any{},
	}
	if after.sha != "" {
		fields["head_commit"] = object{"id": after.commit}
	}
	s.deliver(repo, "push", s.payload(repo, sender, "push", fields))
}

func (s *Server) sendPull(repo *repository, sender, action string, p *issue) {
	s.deliver(repo, "pull_request", s.payload(repo, sender, "pull_request", object{"action": action, "number": p.number, "pull_request": repo.pullJSON(p)}))
}

func (s *Server) sendComment(repo *repository, sender, action string, c *comment) {
	payload := s.payload(repo, sender, "issue_comment", object{"action": action, "issue": object{"number": c.issue.number}, "comment": repo.commentJSON(c)})
	if c.issue.head != nil {
		// No published comment is on a pull request. The schema "issue" of the
		// description declares this property.
		child(payload, "issue")["pull_request"] = object{"html_url": repo.pullJSON(c.issue)["html_url"]}
	}
	s.deliver(repo, "issue_comment", payload)
}

func (s *Server) addComment(repo *repository, on *issue, author, body string) *comment {
	now := time.Now()
	c := &comment{id: s.next(), issue: on, author: author, body: body, created: now, updated: now}
	repo.comments, on.updated = append(repo.comments, c), now
	s.sendComment(repo, author, "created", c)
	return c
}

func (s *Server) editComment(repo *repository, c *comment, editor, body string) {
	c.body, c.updated = body, time.Now()
	s.sendComment(repo, editor, "edited", c)
}
