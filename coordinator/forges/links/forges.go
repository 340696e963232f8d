package links

import (
	"cmp"
	"context"
	"net/url"
	"regexp"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/base/reseal"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
)

// PlainGit in place of a forge's name selects plain git, also for a URL on a forge.
const PlainGit = string(forge.Git)

const minWebhookSecret = 16 // bytes

var forgeName = regexp.MustCompile(`^[a-z0-9][a-z0-9-]{0,38}$`)

// ForgeRequest describes a forge to add.
type ForgeRequest struct {
	Actor         ci.Actor
	Name, Kind    string // Name defaults to Kind
	URL, CACert   string
	AppID         int64
	Credential    string // an access token, or the App's private key
	WebhookSecret string // empty keeps the current one or generates one
}

func (r ForgeRequest) check() (ci.Forge, error) {
	f := ci.Forge{Name: cmp.Or(r.Name, r.Kind), Kind: r.Kind, URL: strings.TrimRight(r.URL, "/"), CACert: r.CACert, AppID: r.AppID}
	if f.Kind == string(forge.GitHub) && f.URL == "" {
		f.URL = "https://github.com"
	}
	u, err := url.Parse(f.URL)
	switch {
	case f.Kind != string(forge.GitHub) && f.Kind != string(forge.Gitea):
		return f, ci.FieldErrorf(ci.Invalid, "kind", "a forge is github or gitea, not %q; plain git needs no forge, only `slipway repo link URL`", f.Kind)
	case !forgeName.MatchString(f.Name) || f.Name == PlainGit:
		return f, ci.FieldErrorf(ci.Invalid, "name", "%q cannot name a forge: use up to 39 lower-case letters, digits and hyphens, other than %q", f.Name, PlainGit)
	case err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Host == "" || u.User != nil || strings.ContainsAny(f.URL, "?#") || len(f.URL) > 1024:
		return f, ci.FieldErrorf(ci.Invalid, "url", "a forge needs the URL of its web interface, such as https://git.example.com, without a login")
	case f.AppID < 0 || f.AppID != 0 && f.Kind != string(forge.GitHub):
		return f, ci.FieldErrorf(ci.Invalid, "app_id", "an App ID is a positive number, and only GitHub has Apps")
	case r.Credential == "":
		return f, ci.FieldErrorf(ci.Invalid, "token", "a forge needs an access token, or the ID and private key of a GitHub App")
	case max(len(r.Credential), len(r.CACert), len(r.WebhookSecret)) > ci.MaxSecretSize:
		return f, ci.Errorf(ci.Invalid, "the credential, the CA certificates and the webhook secret may have %d KiB each", ci.MaxSecretSize>>10)
	case r.WebhookSecret != "" && len(r.WebhookSecret) < minWebhookSecret:
		return f, ci.FieldErrorf(ci.Invalid, "webhook_secret", "the webhook secret needs at least %d bytes", minWebhookSecret)
	}
	return f, nil
}

// AddForge verifies a forge's credentials and stores them encrypted. For an existing name
// it replaces the credentials.
func (s *Service) AddForge(ctx context.Context, req ForgeRequest) (*ci.Forge, error) {
	f, err := req.check()
	if err != nil {
		return nil, err
	}
	var self forge.User
	client, err := s.hosted(&f, req.Credential)
	if err == nil {
		self, err = client.Self(ctx)
	}
	if err != nil {
		return nil, ci.Errorf(ci.Invalid, "cannot sign in to %s: %w; check the URL and the credentials", f.URL, err)
	}
	f.Account = self.Login
	current := ""
	if o, err := s.Open(ctx, f.Name); err == nil {
		current = o.WebhookSecret
	}
	secret := cmp.Or(req.WebhookSecret, current, id.Secret(32))
	if f.Credential, err = s.cfg.Vault.Seal(ctx, "", credentialPurpose(f.Name), []byte(req.Credential)); err != nil {
		return nil, err
	}
	if f.WebhookSecret, err = s.cfg.Vault.Seal(ctx, "", secretPurpose(f.Name), []byte(secret)); err != nil {
		return nil, err
	}
	old := s.cfg.Store.View().Forge(f.Name)
	if old != nil {
		reseal.Keep(ctx, s.cfg.Vault, "", credentialPurpose(f.Name), &old.Credential, &f.Credential)
		reseal.Keep(ctx, s.cfg.Vault, "", secretPurpose(f.Name), &old.WebhookSecret, &f.WebhookSecret)
	}
	return &f, s.save(ctx, req.Actor, &state.PutForge{Forge: f, NewWebhookSecret: secret != current})
}

func (s *Service) propose(ctx context.Context, by ci.Actor, op state.Op) error {
	_, err := s.cfg.Proposer.Propose(ctx, state.Command{Actor: by, Op: op})
	return err
}
