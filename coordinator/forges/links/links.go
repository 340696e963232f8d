// Package links connects repositories to tenants. It manages forges and links, and
// opens a link's forge with the right credentials for triggers, reports and checkouts.
package links

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// HookPath is the path below which forges deliver webhooks, followed by the forge's name.
const HookPath = "/hooks/"

// Store is the replicated state.
type Store interface {
	View() *state.View
	Watch() *state.Watcher
}

// Vault encrypts forge credentials and holds the tenants' git credentials.
type Vault interface {
	Seal(ctx context.Context, tenant ci.TenantID, purpose string, plaintext []byte) (ci.Sealed, error)
	Open(ctx context.Context, tenant ci.TenantID, purpose string, s ci.Sealed) ([]byte, error)
	GitCredential(ctx context.Context, tenant ci.TenantID, repo string) (*ci.GitCredential, error)
}

// Config is what a Service needs.
type Config struct {
	Store    Store
	Proposer state.Proposer
	Vault    Vault
	Driver   func(forge.Config) (forge.Forge, error)
	// ConvertManifest finishes the registration of a GitHub App. Optional.
	ConvertManifest func(ctx context.Context, cfg forge.Config, code string) (forge.App, error)
	// PublicURL is where forges and users reach the cluster. If it is empty, new webhooks
	// use NodeURL, the address of this coordinator, and existing ones are left alone.
	PublicURL, NodeURL string
	CacheDir           string // for plain git
	AllowLocal         bool   // paths on the coordinator's host are repositories too
	Log                *slog.Logger
}

// Service manages forges and links. It is safe for concurrent use.
type Service struct {
	cfg Config

	mu     sync.Mutex
	opened map[string]*Opened // by name
}

// New returns a Service.
func New(cfg Config) *Service { return &Service{cfg: cfg, opened: map[string]*Opened{}} }

// URL returns the address of the cluster for webhooks and for links in reports.
func (s *Service) URL() string { return cmp.Or(s.cfg.PublicURL, s.cfg.NodeURL) }

// HookURL returns the URL of a forge's webhook.
func (s *Service) HookURL(name string) string { return s.URL() + HookPath + name }

// Opened is a forge with its decrypted credentials.
type Opened struct {
	forge.Hosted
	WebhookSecret string
	row           *ci.Forge
}

func credentialPurpose(name string) string { return "the credential of forge " + name }
func secretPurpose(name string) string     { return "the webhook secret of forge " + name }

// Open returns a forge by name. The client is shared until the forge's settings change,
// because it holds connections, App tokens and the state of the rate limit.
func (s *Service) Open(ctx context.Context, name string) (*Opened, error) {
	row := s.cfg.Store.View().Forge(name)
	s.mu.Lock()
	o := s.opened[name]
	if row == nil {
		delete(s.opened, name)
	}
	s.mu.Unlock()
	switch {
	case row == nil:
		return nil, ci.FieldErrorf(ci.NotFound, "forge", "there is no forge %q; `slipway forge ls` lists them", name)
	case o != nil && o.row == row:
		return o, nil
	}
	credential, err := s.cfg.Vault.Open(ctx, "", credentialPurpose(name), row.Credential)
	if err != nil {
		return nil, err
	}
	secret, err := s.cfg.Vault.Open(ctx, "", secretPurpose(name), row.WebhookSecret)
	if err != nil {
		return nil, err
	}
	o = &Opened{WebhookSecret: string(secret), row: row}
	if o.Hosted, err = s.hosted(row, string(credential)); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.opened[name] = o
	return o, nil
}

func (s *Service) hosted(f *ci.Forge, credential string) (forge.Hosted, error) {
	cfg := forge.Config{Kind: forge.Kind(f.Kind), URL: f.URL, CACert: f.CACert, Token: credential}
	if f.AppID != 0 {
		cfg.Token, cfg.AppID, cfg.AppKey = "", f.AppID, credential
	}
	client, err := s.cfg.Driver(cfg)
	if err != nil {
		return nil, err
	}
	hosted, ok := client.(forge.Hosted)
	if !ok {
		return nil, fmt.Errorf("%w: %s has no server API", forge.ErrInvalid, f.Kind)
	}
	return hosted, nil
}

// Client returns the forge of a link. Plain git uses the tenant's git credentials.
func (s *Service) Client(ctx context.Context, r *ci.Repo) (forge.Forge, error) {
	if r.Forge != "" {
		o, err := s.Open(ctx, r.Forge)
		if err != nil {
			return nil, err
		}
		return o.Hosted, nil
	}
	cfg := forge.Config{Kind: forge.Git, CacheDir: s.cfg.CacheDir, AllowLocal: s.cfg.AllowLocal}
	c, err := s.cfg.Vault.GitCredential(ctx, r.Tenant, r.Name)
	if err != nil {
		return nil, err
	}
	if c != nil {
		cfg.Username, cfg.Token, cfg.SSHKey, cfg.KnownHosts = c.Username, c.Password, c.SSHKey, c.KnownHosts
	}
	return s.cfg.Driver(cfg)
}

// CloneCredential returns the forge's credential for the checkout of a run, or nil unless
// the run's own tenant has linked the repository. It is valid for that URL only.
func (s *Service) CloneCredential(ctx context.Context, v *state.View, run *ci.Run) (*ci.GitCredential, error) {
	r := v.ForgeRepoOf(run)
	if r == nil {
		return nil, nil
	}
	var c forge.Credentials
	client, err := s.Client(ctx, r)
	if err == nil {
		c, err = client.CloneCredentials(ctx, r.Name)
	}
	switch {
	case forge.Temporary(err) || err != nil && ci.KindOf(err) == ci.Unavailable:
		return nil, ci.Errorf(ci.Unavailable, "cannot get clone credentials for %s: %w", r.Name, err)
	case err != nil:
		return nil, ci.FieldErrorf(ci.NotFound, ci.FieldSecret, "cannot get clone credentials for %s: %w", r.Name, err)
	}
	return &ci.GitCredential{URL: ci.CanonicalRepo(r.URL), Username: c.Username, Password: c.Password}, nil
}

// SetError stores the first of errs as a link's ReadError or ReportError, and clears it if
// all are nil. Only the start and the end of a failure are written and logged, because
// the text of network errors differs between attempts.
func (s *Service) SetError(ctx context.Context, id ci.RepoID, report bool, errs ...error) {
	r, err := s.cfg.Store.View().Repo(id), cmp.Or(errs...)
	if r == nil || ctx.Err() != nil {
		return
	}
	old, text := r.ReadError, ""
	if report {
		old = r.ReportError
	}
	if err != nil {
		text = Explain("", err).Error()
	}
	// The part before the first colon says what kind of failure it is.
	if was, _, _ := strings.Cut(old, ":"); was == strings.SplitN(text, ":", 2)[0] {
		return
	}
	if err != nil {
		s.cfg.Log.WarnContext(ctx, "cannot use a linked repository; trying again", "repo", r.String(), "tenant", r.Tenant, "reporting", report, "error", err)
	}
	// After a failure the next pass finds the old text and tries again.
	_, _ = s.cfg.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: &state.SetRepoError{ID: id, Report: report, Text: text}})
}

// Explain turns a forge's error into a ci.Error of the matching kind about a request's field.
func Explain(field string, err error) error {
	kind, what := ci.Invalid, "failed"
	switch _, ours := errors.AsType[*ci.Error](err); {
	case err == nil || ours:
		return err
	case errors.Is(err, forge.ErrRateLimited):
		kind, what = ci.Unavailable, "rate limited"
	case forge.Temporary(err) || errors.Is(err, context.DeadlineExceeded):
		kind, what = ci.Unavailable, "unavailable"
	case errors.Is(err, forge.ErrNotFound):
		kind, what = ci.NotFound, "not found, or not visible to Slipway's credentials"
	case errors.Is(err, forge.ErrDenied):
		kind, what = ci.Forbidden, "denied"
	}
	return ci.FieldErrorf(kind, field, "%s: %w", what, err)
}

// IsLocal reports whether a clone URL is a path on a host.
func IsLocal(url string) bool { return strings.HasPrefix(url, "/") || strings.HasPrefix(url, "file:") }

// save proposes a setting, unless it is already in effect.
func (s *Service) save(ctx context.Context, by ci.Actor, op state.Op) error {
	if state.InEffect(s.cfg.Store.View(), by, op) {
		return nil
	}
	return s.propose(ctx, by, op)
}
