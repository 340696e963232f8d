package links_test

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/shared/ci"
)

// withApps gives the bed a GitHub that converts the code "good" once.
func (b *bed) withApps(public string) {
	used := false
	b.Service = links.New(links.Config{
		Store: b.store, Proposer: b, Vault: plainVault{}, PublicURL: public, Log: slog.New(slog.DiscardHandler),
		Driver: func(forge.Config) (forge.Forge, error) { return b.forge, nil },
		ConvertManifest: func(_ context.Context, cfg forge.Config, code string) (forge.App, error) {
			if code != "good" || used {
				return forge.App{}, forge.ErrNotFound
			}
			used = true
			return forge.App{ID: 7, WebURL: cfg.URL + "/apps/ci", Key: "pem", WebhookSecret: "from GitHub, long enough"}, nil
		},
	})
}

func TestAppFlow(t *testing.T) {
	b, start := newBed(t), time.Unix(1e9, 0)
	b.withApps("https://ci.test")
	req := links.AppRequest{Name: "hub2", URL: "https://github.test", Organization: "acme"}
	action, _, err := b.StartApp(req, "session", start)
	b.check(err)
	to, _ := url.Parse(action)
	if to.Host != "github.test" || to.Path != "/organizations/acme/settings/apps/new" {
		t.Errorf("the form goes to %s", action)
	}
	state := to.Query().Get("state")
	for _, c := range []struct {
		code, state, session string
		after                time.Duration
		want                 string
	}{
		{"good", state, "another session", 0, "did not start"},
		{"good", "x" + state, "session", 0, "did not start"},
		{"good", "", "session", 0, "did not start"},
		{"good", state, "session", 61 * time.Minute, "more than an hour"},
		{"../good", state, "session", 0, "no valid code"},
		{"old", state, "session", 0, "has expired"},
		{"good", state, "session", 59 * time.Minute, "https://github.test/apps/ci/installations/new"},
		{"good", state, "session", 0, "already a forge"},
	} {
		_, got, err := b.FinishApp(t.Context(), links.AppReturn{Actor: ci.System, Code: c.code, State: c.state}, c.session,
			start.Add(c.after))
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%+v: %s", c, got)
		}
	}
	if opened, err := b.Open(t.Context(), "hub2"); err != nil || opened.WebhookSecret != "from GitHub, long enough" {
		t.Errorf("the forge is %+v, %v", opened, err)
	}
	for _, bad := range []links.AppRequest{req, {Name: "a", Organization: "acme/../x"}, {Name: "a", URL: "javascript:alert(1)"}} {
		if action, _, err := b.StartApp(bad, "session", start); err == nil {
			t.Errorf("%+v goes to %s", bad, action)
		}
	}
}

func TestAppManifestForActions(t *testing.T) {
	b := newBed(t)
	b.withApps("https://ci.example.com")
	for _, actions := range []bool{false, true} {
		_, text, err := b.StartApp(links.AppRequest{Name: "a", URL: "https://github.test", Actions: actions}, "session", time.Now())
		b.check(err)
		for _, part := range []string{`"contents":"write"`, `"issues":"write"`, `"release"`} {
			if strings.Contains(text, part) != actions {
				t.Errorf("with Actions %t, %s is wrong in %s", actions, part, text)
			}
		}
	}
}

func TestAppManifest(t *testing.T) {
	b := newBed(t)
	for _, c := range []struct{ public, hook, contents string }{
		{"https://a-rather-long-name.ci.example.com", "https://a-rather-long-name.ci.example.com/hooks/a", "read"},
		{"http://127.0.0.1:7070", "", "write"}, // GitHub refuses such a webhook
	} {
		b.withApps(c.public)
		_, text, err := b.StartApp(links.AppRequest{Name: "a", URL: "https://github.test", MergeQueue: c.contents == "write"},
			"session", time.Now())
		b.check(err)
		var m struct {
			Name        string
			Hook        struct{ URL string } `json:"hook_attributes"`
			Events      []string             `json:"default_events"`
			Permissions map[string]string    `json:"default_permissions"`
		}
		b.check(json.Unmarshal([]byte(text), &m))
		if len(m.Name) > 34 || m.Hook.URL != c.hook || (len(m.Events) > 0) != (c.hook != "") || m.Permissions["contents"] != c.contents {
			t.Errorf("%s: %s", c.public, text)
		}
	}
}

func TestPrivateAddressIsPolled(t *testing.T) {
	b := newBed(t)
	for _, c := range []struct {
		name, public, forge string
		webhook             bool
	}{
		{"public name", "https://ci.example.com", "https://github.com", true},
		{"public address", "https://203.0.113.7:7070", "https://github.com", true},
		{"private address", "https://10.0.1.10:7070", "https://github.com", false},
		{"private IPv6 address", "https://[fd00::1]:7070", "https://acme.ghe.com", false},
		{"name in a VPC", "https://ip-10-0-1-10.ec2.internal:7070", "https://github.com", false},
		{"server in the same network", "https://10.0.1.10:7070", "https://github.example.com", true},
	} {
		t.Run(c.name, func(t *testing.T) {
			b.withApps(c.public)
			_, manifest, err := b.StartApp(links.AppRequest{Name: "new", URL: c.forge}, "session", time.Now())
			if err != nil || strings.Contains(manifest, "hook_attributes") != c.webhook {
				t.Errorf("the manifest is %s: %v", manifest, err)
			}
			name := strings.ReplaceAll(strings.ToLower(c.name), " ", "-")
			_, err = b.AddForge(t.Context(), links.ForgeRequest{Name: name, Kind: "github", URL: c.forge, Credential: "token"})
			if err != nil {
				t.Fatal(err)
			}
			link, err := b.Link(t.Context(), links.LinkRequest{Tenant: "shop", ClusterAdmin: true, Forge: name, URL: repo})
			if err != nil {
				t.Fatal(err)
			}
			if (link.Webhook != "") != c.webhook || (link.Poll == links.DefaultBackstop) != c.webhook {
				t.Errorf("the link has the webhook %q, and is polled every %s", link.Webhook, link.Poll)
			}
		})
	}
}
