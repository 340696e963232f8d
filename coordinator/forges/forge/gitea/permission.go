package gitea

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/hosted"
)

var permissions = map[string]forge.Permission{
	"read": forge.PermissionRead, "write": forge.PermissionWrite, "admin": forge.PermissionAdmin, "owner": forge.PermissionAdmin,
}

type team struct {
	ID               int64
	Name, Permission string
	Units            map[string]string `json:"units_map"`
}

func (t team) writes() bool {
	return permissions[t.Permission] == forge.PermissionAdmin || permissions[t.Units["repo.code"]] >= forge.PermissionWrite
}

func (c *client) Permission(ctx context.Context, repo, login string) (forge.Permission, error) {
	if _, _, err := forge.SplitRepo(login + "/" + login); err != nil {
		return forge.PermissionNone, nil // no account can have this name
	}
	result, err := get[struct{ Permission string }](ctx, c.api, repo, "/collaborators/"+login+"/permission")
	if errors.Is(err, forge.ErrNotFound) {
		_, err = c.Repository(ctx, repo) // an unknown user and an unknown repository are both 404
		return forge.PermissionNone, err
	}
	direct := permissions[result.Permission]
	if err != nil || direct >= forge.PermissionWrite {
		return direct, err
	}
	// That answer omits what a team below administrator grants.
	writes, err := c.writesThroughTeam(ctx, repo, login)
	if writes {
		return forge.PermissionWrite, nil
	}
	return direct, err
}

// writesThroughTeam reports whether a user who is not a collaborator with write access may push.
// Gitea shows a team's members only to its members and to the organization's owners. It shows
// the possible assignees to everyone: all writers, and some members of other teams.
func (c *client) writesThroughTeam(ctx context.Context, repo, login string) (bool, error) {
	teams, err := get[[]team](ctx, c.api, repo, "/teams")
	if hosted.StatusCode(err) == http.StatusMethodNotAllowed { // the owner is not an organization
		return false, nil
	} else if err != nil {
		return false, err
	}
	assignees, err := get[[]user](ctx, c.api, repo, "/assignees")
	if err != nil || !slices.ContainsFunc(assignees, func(u user) bool { return strings.EqualFold(u.Login, login) }) {
		return false, err
	}
	var hidden []string // teams that may write
	otherTeam := false  // whether a team that may not write can explain the assignee
	for _, t := range teams {
		member, known, err := c.membership(ctx, t, login)
		switch {
		case err != nil:
			return false, err
		case !t.writes():
			otherTeam = otherTeam || member || !known
		case member:
			return true, nil
		case !known && t.Permission != "owner": // Permission has ruled out an owner
			hidden = append(hidden, t.Name)
		}
	}
	if len(hidden) > 0 && otherTeam {
		return false, fmt.Errorf("%w: Gitea hides whether %s is in the team %s; "+
			"add Slipway's account to it, with the token permission organization", forge.ErrHidden, login, strings.Join(hidden, " or "))
	}
	return len(hidden) > 0, nil
}

func (c *client) membership(ctx context.Context, t team, login string) (member, known bool, _ error) {
	members := fmt.Sprintf("/teams/%d/members", t.ID)
	_, err := c.api.send(ctx, http.MethodGet, members+"/"+login, nil, nil)
	member = err == nil
	if errors.Is(err, forge.ErrNotFound) { // also the answer to an account outside the organization
		_, err = c.api.send(ctx, http.MethodGet, members+"?limit=1", nil, nil)
	}
	if errors.Is(err, forge.ErrNotFound) || errors.Is(err, forge.ErrDenied) {
		return false, false, nil
	}
	return member, err == nil, err
}
