package provider

import (
	"context"

	"github.com/hashicorp/terraform-plugin-framework/resource/schema"

	"github.com/slipway-ci/slipway/shared/ci"
)

// linkScope limits a variable or a secret to a linked repository. Without repo and path, it is the whole tenant.
type linkScope struct{ tenant, repo, path string }

func repoAttribute() schema.Attribute {
	return immutable(optionalString("", "Limit it to the linked repository with this URL."))
}

func pathAttribute() schema.Attribute {
	return immutable(optionalString("", "The linked directory of `repo`."))
}

func (s linkScope) wholeTenant() bool { return s.repo == "" && s.path == "" }

// linkID returns the value for a request's field repo.
func (s linkScope) linkID(ctx context.Context, c *cluster) (string, error) {
	if s.wholeTenant() {
		return "", nil
	}
	link, err := findLink(ctx, c, repository{Tenant: s.tenant, URL: s.repo, Path: s.path})
	return link.GetId(), err
}

// labels returns the values that the field repo of a listed variable or secret has in this scope. known is the last
// one that was read, if any. It stays valid when the repository is renamed or unlinked.
func (s linkScope) labels(ctx context.Context, c *cluster, known string) ([]string, error) {
	if s.wholeTenant() {
		return []string{""}, nil
	}
	var labels []string
	if known != "" {
		labels = append(labels, known)
	}
	link, err := findLink(ctx, c, repository{Tenant: s.tenant, URL: s.repo, Path: s.path})
	if hasKind(err, ci.NotFound) {
		return labels, nil
	}
	repo := ci.Repo{Name: link.GetName(), Dir: link.GetPath()}
	return append(labels, repo.String()), err
}

// linkedDir returns the field path of a request that names the link by its URL, because a planned link has no ID yet.
func (s linkScope) linkedDir() string {
	if s.repo != "" && s.path == "" {
		return "." // an empty path would match every linked directory
	}
	return s.path
}

func (s linkScope) needs() []reference {
	if s.wholeTenant() {
		return []reference{tenantRef(s.tenant)}
	}
	return []reference{tenantRef(s.tenant), linksRef(s.tenant)}
}
