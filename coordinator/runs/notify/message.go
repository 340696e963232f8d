package notify

import (
	"bytes"
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// payload is the body of a webhook. Receivers depend on its field names.
type payload struct {
	ID        string          `json:"id"`
	Type      ci.NotifyEvent  `json:"type"`
	Timestamp time.Time       `json:"timestamp"`
	Run       runPayload      `json:"run"`
	Step      *stepPayload    `json:"step,omitempty"`
	Reason    ci.Reason       `json:"reason,omitempty"`
	Message   string          `json:"message,omitempty"`
	Excerpt   *excerptPayload `json:"excerpt,omitempty"`
}

type runPayload struct {
	ID       ci.RunID        `json:"id"`
	URL      string          `json:"url"`
	Tenant   ci.TenantID     `json:"tenant"`
	Workflow string          `json:"workflow"`
	State    ci.RunState     `json:"state"`
	Fixed    bool            `json:"fixed"`
	Round    int             `json:"round"`
	Event    ci.TriggerEvent `json:"event"`
	Trust    string          `json:"trust"`
	Repo     string          `json:"repo,omitempty"`
	SHA      string          `json:"sha,omitempty"`
	Branch   string          `json:"branch,omitempty"`
	Tag      string          `json:"tag,omitempty"`
}

type stepPayload struct {
	ID    string       `json:"id"`
	State ci.StepState `json:"state"`
}

func webhookPayload(r *ci.Run, n *ci.Notification, link string, excerpt *excerptPayload) payload {
	p := payload{ID: n.ID, Type: n.Event, Timestamp: n.At.UTC(), Reason: n.Reason, Message: n.Message, Excerpt: excerpt, Run: runPayload{
		ID: r.ID, URL: link, Tenant: r.Tenant, Workflow: r.Workflow.Name, State: n.RunState, Fixed: n.Fixed, Round: n.Round,
		Event: r.Event(), Trust: n.Trust.String(),
		Repo: ci.RedactRepo(r.Source.Repo), SHA: r.Source.SHA, Branch: r.Source.Branch, Tag: r.Source.Tag,
	}}
	if n.Step != "" {
		p.Step = &stepPayload{ID: n.Step, State: n.StepState}
	}
	return p
}

// sign returns the webhook-signature header of the Standard Webhooks specification.
func sign(key []byte, id, timestamp string, body []byte) (string, error) {
	if encoded, ok := bytes.CutPrefix(key, []byte("whsec_")); ok {
		var err error
		if key, err = base64.StdEncoding.DecodeString(string(encoded)); err != nil {
			return "", errors.New("a signing key that starts with whsec_ must continue in base64")
		}
	}
	if len(key) == 0 {
		return "", errors.New("the signing key is empty")
	}
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(id + "." + timestamp + "."))
	mac.Write(body)
	return "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil)), nil
}

// slackEscaper escapes the characters with which Slack text forms mentions and links.
var slackEscaper = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;")

type object = map[string]any

func slackPayload(r *ci.Run, n *ci.Notification, link string, excerpt *excerptPayload) any {
	if excerpt == nil {
		return slackMessage(headline(r, n), n.Message, link, "Run "+string(r.ID))
	}
	// Slack parses no markup in the text elements of rich text.
	code := object{"type": "rich_text_preformatted", "elements": []object{{"type": "text", "text": excerpt.Text}}}
	return slackMessage(headline(r, n), n.Message, excerpt.URL, "Run "+string(excerpt.Run), object{"type": "rich_text", "elements": []object{code}})
}

// slackMessage puts the text that users control into a plain_text block, which has no markup.
func slackMessage(text, detail, link, label string, more ...object) any {
	return object{
		"text": slackEscaper.Replace(text), "mrkdwn": false, // shown in desktop and mobile notifications
		"unfurl_links": false,
		"blocks": append([]object{
			{"type": "section", "text": object{"type": "plain_text", "text": strings.TrimSpace(text + "\n" + detail), "emoji": false}},
			{"type": "context", "elements": []object{{"type": "mrkdwn", "text": fmt.Sprintf("<%s|%s>", slackEscaper.Replace(link), label)}}},
		}, more...),
	}
}

// headline returns a line such as "❌ shop/ci failed on main (1a2b3c4)".
func headline(r *ci.Run, n *ci.Notification) string {
	icon, what := "❌", cmp.Or(string(n.StepState), string(n.RunState))
	switch {
	case n.Event == ci.NotifyRunStarted:
		icon, what = "▶️", "started"
	case n.Event == ci.NotifyRunBlocked:
		icon, what = "⏸️", "waits for approval"
	case n.Fixed:
		icon, what = "✅", "is fixed"
	case what == string(ci.RunPassed):
		icon = "✅"
	case what == string(ci.RunCanceled) || n.Step != "" && !n.StepState.Failing():
		icon = "⚪"
	}
	subject := string(r.Tenant) + "/" + r.WorkflowLabel()
	if n.Step != "" {
		subject += ": step " + n.Step
	}
	text := icon + " " + subject + " " + strings.ReplaceAll(what, "_", " ")
	if ref := cmp.Or(r.Source.Branch, r.Source.Tag); ref != "" {
		text += " on " + ci.Cut(ref, 200)
	}
	if r.Source.SHA != "" {
		text += fmt.Sprintf(" (%.7s)", r.Source.SHA)
	}
	return text
}
