package pipeline

import (
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// authors returns the users who may have written what a release ships. It matches generously,
// because a wrong match only asks for another approver. A commit's author is free text, so the
// users who pushed the commits count too. Merging a pull request is not authorship.
func authors(v *state.View, r *service.Release, shipped changes) []string {
	all := slices.Concat(shipped.commits, shipped.head)
	written := slices.DeleteFunc(slices.Clone(all), func(c forge.LogCommit) bool { return len(c.Parents) > 1 })
	has := func(commits []forge.LogCommit, sha string) bool {
		return slices.ContainsFunc(commits, func(c forge.LogCommit) bool { return c.SHA == sha })
	}
	var names []string
	if r.Trust != ci.TrustProtected || !has(all, r.Source.SHA) {
		names = usersOf(v, r.CreatedBy)
	}
	if len(written) > 0 {
		for _, other := range v.Releases(r.Service) {
			if other.Trust == ci.TrustProtected && has(written, other.Source.SHA) {
				names = append(names, usersOf(v, other.CreatedBy)...)
			}
		}
		for _, u := range v.Users() {
			if slices.ContainsFunc(written, func(c forge.LogCommit) bool { return knownAs(u, c.Login, c.Email, c.Author) }) {
				names = append(names, u.Name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// usersOf returns the users who may be behind an actor: a user, FORGE/LOGIN, or a token's label.
func usersOf(v *state.View, a ci.Actor) (names []string) {
	switch _, login, onForge := strings.Cut(a.Name, "/"); {
	case a.Kind == ci.ActorUser && !onForge:
		return []string{a.Name}
	case a.Kind == ci.ActorUser:
		for _, u := range v.Users() {
			if knownAs(u, login) {
				names = append(names, u.Name)
			}
		}
	case a.Kind == ci.ActorToken:
		for _, t := range v.Tokens() {
			if t.User == a.Name && t.Owner != "" {
				names = append(names, t.Owner)
			}
		}
	}
	return names
}

func knownAs(u *ci.User, names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool {
		return name != "" && (strings.EqualFold(name, u.Name) || strings.EqualFold(name, u.Email) || strings.EqualFold(name, u.DisplayName) ||
			slices.ContainsFunc(u.Accounts, func(a ci.ForgeAccount) bool { return strings.EqualFold(name, a.Login) }))
	})
}
