package spec

import (
	"net/url"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

const (
	maxNotifyTargets = 10
	maxWebhookURL    = 2048
	// defaultSigningKey is the secret of a webhook that names none.
	defaultSigningKey = "webhook-signing-key"
)

var notifyKeys = keySet{what: "a notification", known: words(`webhook slack secret events if`), later: words(`github_check pr_comment group mode`)}

func (p *parser) notify(n *yaml.Node) {
	for i, item := range oneOrMore(n) {
		if i == maxNotifyTargets {
			p.errorf(item, codeLimit, "", "notify has more than %d entries", maxNotifyTargets)
			return
		}
		if m := p.mapping(item, notifyKeys); m != nil {
			p.w.Notify = append(p.w.Notify, p.notifyTarget(m))
		}
	}
}

func (p *parser) notifyTarget(m *mapping) ci.NotifyTarget {
	t := ci.NotifyTarget{Events: []ci.NotifyEvent{ci.NotifyRunFinished}}
	switch webhook, slack := m.at("webhook"), m.at("slack"); {
	case webhook != nil && slack != nil:
		p.errorf(m.keys["slack"], codeValue, "write one entry for each", "a notification has webhook or slack, not both")
	case webhook != nil:
		t.Kind, t.Address, t.Secret = ci.NotifyWebhook, p.webhookURL(webhook), defaultSigningKey
	case slack != nil:
		t.Kind, t.Address = ci.NotifySlack, p.slackChannel(slack)
		t.Secret = "slack/" + strings.TrimPrefix(t.Address, "#")
		if t.Address != "" && !m.has("secret") && ci.CheckSecretName(t.Secret) != nil {
			p.errorf(slack, codeValue, "add secret: NAME", "cannot derive the name of a secret from the channel %s", short(t.Address))
		}
	case m.keys["slack"] != nil:
		p.errorf(m.keys["slack"], codeValue, `quote it, as in "#ci"`, "YAML reads a channel that starts with # as a comment")
	case len(m.keys) == len(m.list): // otherwise a key has an error already
		p.errorf(m.node, codeMissing, "", "a notification needs webhook or slack")
	}
	if v := m.at("secret"); v != nil {
		var ok bool
		if t.Secret, ok = p.text(v, "secret"); ok {
			if err := ci.CheckSecretName(t.Secret); err != nil {
				p.errorf(v, codeValue, "give the secret's name, not its value", "secret: %s", err)
			}
		}
	}
	if v := m.at("events"); v != nil {
		t.Events = p.notifyEvents(v)
	}
	if v := m.at("if"); v != nil {
		var holder ci.Step
		if p.condition(v, &holder, noStep); holder.If != "" {
			u := &p.uses[len(p.uses)-1]
			t.If, u.notify, u.events = holder.If, true, t.Events
			p.adviseNotification(*u)
		}
	}
	return t
}

func (p *parser) notifyEvents(n *yaml.Node) (events []ci.NotifyEvent) {
	if n.Kind == yaml.SequenceNode && len(n.Content) == 0 {
		p.errorf(n, codeValue, "the default is run.finished", "events is empty")
	}
	for _, name := range p.texts(n, "events", func(n *yaml.Node, _ string) (string, bool) {
		return p.oneOf(n, "an event", string(ci.NotifyRunStarted), string(ci.NotifyRunBlocked), string(ci.NotifyRunFinished),
			string(ci.NotifyStepFailed), string(ci.NotifyStepFinished))
	}) {
		if e := ci.NotifyEvent(name); !slices.Contains(events, e) {
			events = append(events, e)
		}
	}
	return events
}

func (p *parser) webhookURL(n *yaml.Node) string {
	text, ok := p.brief(n, "webhook", maxWebhookURL)
	switch u, err := url.Parse(text); {
	case !ok:
	case err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Hostname() == "":
		p.errorf(n, codeValue, "as in https://hooks.example.com/ci", "webhook must be an HTTP or HTTPS URL")
	case u.User != nil:
		p.errorf(n, codeValue, "verify the request's signature instead", "a webhook URL cannot contain credentials: every viewer can read the workflow")
	case strings.EqualFold(u.Hostname(), "hooks.slack.com"):
		p.errorf(n, codeValue, slackHint, "the URL of a Slack webhook is a secret")
	}
	return text
}

const slackHint = "write slack: \"#CHANNEL\" and store the URL with `slipway secret set slack/CHANNEL`"

func (p *parser) slackChannel(n *yaml.Node) string {
	text, _ := p.brief(n, "slack", MaxName)
	if strings.Contains(text, "://") {
		p.errorf(n, codeValue, slackHint, "the URL of a Slack webhook is a secret")
		return ""
	}
	return text
}

// notifyReference checks run.fixed, and reports whether r needs no further checks. The
// condition of a notification may name any step.
func (p *parser) notifyReference(u use, r expr.Ref) bool {
	if !u.notify && r.String() == expr.RunFixed {
		p.useError(u, r.Off, codeExpr, "", "%s: %s is available only in the conditions of notify", u.what, r)
	}
	return u.notify
}
