package links_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

const repo = "acme/api"

// bed is a Service over an in-memory forge. Links are ready as soon as they are stored.
type bed struct {
	*testing.T
	*links.Service
	*statetest.Proposer
	forge *checkedForge
	store *state.Store
}

// checkedForge is a forge that can lack permissions, like a GitHub App.
type checkedForge struct {
	*forgetest.Memory
	lacks error
}

func (f *checkedForge) CheckPermissions(context.Context, string) error { return f.lacks }

type plainVault struct{ links.Vault }

func (plainVault) Seal(_ context.Context, _ ci.TenantID, _ string, plaintext []byte) (ci.Sealed, error) {
	return ci.Sealed{Data: plaintext}, nil
}

func (plainVault) Open(_ context.Context, _ ci.TenantID, _ string, s ci.Sealed) ([]byte, error) {
	return s.Data, nil
}

// linkAsReady stands in for the leader's first poll, which a new link waits for.
func linkAsReady(_ context.Context, cmds []state.Command) (before, after error) {
	if op, ok := cmds[0].Op.(*state.LinkRepo); ok {
		op.Repo.Ready = true
	}
	return nil, nil
}

func newBed(t *testing.T) *bed {
	t.Parallel()
	b := &bed{T: t, forge: &checkedForge{Memory: forgetest.NewMemory(repo)}, store: state.New()}
	b.Proposer = &statetest.Proposer{Store: b.store, Fault: linkAsReady}
	b.Service = links.New(links.Config{
		Store: b.store, Proposer: b, Vault: plainVault{}, PublicURL: "https://ci.test", Log: slog.New(slog.DiscardHandler),
		Driver: func(forge.Config) (forge.Forge, error) { return b.forge, nil },
	})
	for _, op := range []state.Op{
		&state.InitCluster{ID: "c", Seed: []byte("seed")},
		&state.CreateTenant{Tenant: ci.Tenant{ID: "shop"}},
		&state.CreateTenant{Tenant: ci.Tenant{ID: "bank"}},
	} {
		_, err := b.Propose(t.Context(), state.Command{Actor: ci.System, Op: op})
		b.check(err)
	}
	_, err := b.AddForge(t.Context(), links.ForgeRequest{Kind: "gitea", URL: "https://forge.test", Credential: "token"})
	b.check(err)
	return b
}

func (b *bed) check(err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

func (b *bed) link(tenant ci.TenantID, name string) *ci.Repo {
	b.Helper()
	r, err := b.Link(b.Context(), links.LinkRequest{Tenant: tenant, ClusterAdmin: true, URL: "https://forge.test/" + name})
	b.check(err)
	return r
}

func TestLinkFollowsTheRepositoryID(t *testing.T) {
	b := newBed(t)
	shop, bank := b.link("shop", repo), b.link("bank", repo)
	b.forge.Rename(repo, "acme/second")
	if again := b.link("shop", "acme/second"); again.ID != shop.ID || len(b.store.View().Repos()) != 2 {
		t.Errorf("linking the new name created %+v", again)
	}
	if name := b.store.View().Repo(bank.ID).Name; name != "acme/second" {
		t.Errorf("the other tenant's link is named %s", name)
	}

	// A new repository takes the name before the link has followed.
	b.forge.Rename("acme/second", "acme/third")
	b.forge.AddRepo("acme/second")
	if other := b.link("shop", "acme/second"); other.ID == shop.ID || b.store.View().Repo(shop.ID).Name != "acme/third" {
		t.Errorf("the new repository is linked as %+v, and the renamed one as %+v", other, b.store.View().Repo(shop.ID))
	}
}

func TestRefreshRefusesAnotherRepository(t *testing.T) {
	b := newBed(t)
	r := b.link("shop", repo)
	b.forge.AddRepo(repo) // deleted and created again
	if err := b.Refresh(t.Context(), b.forge, r); ci.KindOf(err) != ci.Conflict {
		t.Errorf("got %v", err)
	}
}

func TestWriteSurvivesARename(t *testing.T) {
	b := newBed(t)
	r, commit := b.link("shop", repo), b.forge.Push(repo, "main", nil).After
	write := func() error {
		return b.Write(t.Context(), r, func(r *ci.Repo) error {
			return b.forge.SetStatus(t.Context(), r.Name, commit, forge.Status{Name: "ci", State: forge.StateSuccess})
		})
	}
	b.forge.Rename(repo, "acme/renamed")
	b.forge.Fail(func(method string) error { return map[string]error{"Repository": forge.ErrUnavailable}[method] })
	if err := write(); !forge.Temporary(err) {
		t.Errorf("while the new name is unknown: %v", err)
	}
	b.forge.Fail(nil)
	if err := write(); err != nil || len(b.forge.Statuses(repo, commit)) != 1 {
		t.Errorf("got %v and the statuses %v", err, b.forge.Statuses(repo, commit))
	}
}

func TestLinkChecksAccess(t *testing.T) {
	b := newBed(t)
	admin, writer := b.forge.Grant(repo, "ann", forge.PermissionAdmin), b.forge.Grant(repo, "bob", forge.PermissionWrite)
	lacks := fmt.Errorf("%w: the App lacks Checks", forge.ErrDenied)
	for _, c := range []struct {
		token, want string
		lacks       error
	}{
		{want: "prove that you administer it"},
		{token: writer, want: "does not administer"},
		{token: admin, lacks: lacks, want: "lacks Checks"},
	} {
		b.forge.lacks = c.lacks
		req := links.LinkRequest{Tenant: "shop", URL: "https://forge.test/" + repo, ForgeToken: c.token, NoWebhook: true}
		_, err := b.Link(t.Context(), req)
		if ci.KindOf(err) != ci.Forbidden || !strings.Contains(err.Error(), c.want) || len(b.store.View().Repos()) != 0 {
			t.Errorf("got %v, want %q", err, c.want)
		}
	}
}

func TestWebhookStaysUntilTheLastUnlink(t *testing.T) {
	b := newBed(t)
	for i, r := range []*ci.Repo{b.link("shop", repo), b.link("bank", repo)} {
		warning, err := b.Unlink(t.Context(), ci.System, r)
		if hooks := b.forge.Hooks(repo); err != nil || warning != "" || len(hooks) != 1-i {
			t.Errorf("unlink %d: %q, %v, webhooks %v", i+1, warning, err, hooks)
		}
	}
}

func TestCloneCredentialNeedsTheTenantsOwnLink(t *testing.T) {
	b := newBed(t)
	r := b.link("shop", repo)
	for tenant, want := range map[ci.TenantID]bool{"shop": true, "bank": false} {
		c, err := b.CloneCredential(t.Context(), b.store.View(), &ci.Run{Tenant: tenant, Source: ci.Source{Repo: r.URL}})
		if err != nil || (c != nil) != want {
			t.Errorf("%s got %+v, %v", tenant, c, err)
		}
	}
}
