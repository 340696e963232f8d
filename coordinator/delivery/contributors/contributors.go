// Package contributors decides who has influenced a change, and so may not approve it. Promotions,
// block steps and reviews all ask Of. It matches generously, because a wrong match only asks for another approver.
package contributors

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

var coAuthor = regexp.MustCompile(`(?im)^co-authored-by:[ \t]*(.*?)[ \t]*<([^<>\n]*)>`)

// Change is what is to be approved. Every field is optional.
type Change struct {
	// Repo is the link that PullRequest, Branch and the commits belong to.
	Repo        *ci.Repo
	PullRequest int
	Branch      string
	// Commits count with their authors, except merge commits: merging is not authorship.
	// They and Head also count with the pull requests that brought them.
	Commits []forge.LogCommit
	Head    string
	// Logins are further accounts on the forge, such as those that it lists for a pull request.
	Logins []string
	// Actors requested or started something.
	Actors []ci.Actor
	Inputs []ci.ManualInput
}

// Set holds the contributors of a change under both kinds of name. The lists are sorted.
type Set struct {
	// Users are the names of Slipway's users.
	Users []string
	// Logins are accounts on a forge. Compare them without regard to case.
	Logins []string
}

// Of returns the contributors of a change: commit authors, the authors of its pull requests,
// everyone who pushed to their branches, and everyone who supplied input or made the request.
func Of(v *state.View, c Change) Set {
	s := Set{Logins: slices.Concat(c.Logins, recorded(v, c))}
	var aliases []string // free text that may name a user
	for _, commit := range c.Commits {
		if len(commit.Parents) <= 1 {
			s.Logins, aliases = append(s.Logins, commit.Login), append(aliases, commit.Email, commit.Author)
			for _, match := range coAuthor.FindAllStringSubmatch(commit.Message, -1) { // a squash keeps its authors only here
				aliases = append(aliases, match[1:]...)
			}
		}
	}
	actors := slices.Clone(c.Actors)
	for _, in := range c.Inputs {
		actors = append(actors, in.By)
	}
	for _, a := range actors {
		switch _, login, onForge := strings.Cut(a.Name, "/"); {
		case a.Kind == ci.ActorUser && onForge:
			s.Logins = append(s.Logins, login)
		case a.Kind == ci.ActorUser:
			s.Users = append(s.Users, a.Name)
		case a.Kind == ci.ActorToken: // issued for the user that its label names, or by its owner
			aliases, s.Users = append(aliases, a.Name, login), append(s.Users, Owners(v, a)...)
		}
	}
	known := map[string]bool{}
	for _, name := range slices.Concat(aliases, s.Logins) {
		known[strings.ToLower(name)] = name != ""
	}
	for _, u := range v.Users() {
		var logins []string
		for _, a := range u.Accounts {
			logins = append(logins, a.Login)
		}
		names := append([]string{u.Name, u.Email, u.DisplayName}, logins...)
		if slices.Contains(s.Users, u.Name) || slices.ContainsFunc(names, func(name string) bool { return known[strings.ToLower(name)] }) {
			s.Users, s.Logins = append(s.Users, u.Name), append(s.Logins, logins...)
			if u.Guest != nil { // whoever invited a guest may be that guest
				s.Users = append(s.Users, u.Guest.Sponsors...)
			}
		}
	}
	return Set{Users: sorted(s.Users), Logins: sorted(s.Logins)}
}

// Behind returns the users who may be the person behind an actor.
func Behind(v *state.View, a ci.Actor) []string { return Of(v, Change{Actors: []ci.Actor{a}}).Users }

// recorded returns the logins that the state has seen opening the change's pull requests or pushing to its branches.
func recorded(v *state.View, c Change) (logins []string) {
	if c.Repo == nil {
		return nil
	}
	if c.PullRequest != 0 {
		logins = v.PullContributors(c.Repo, c.PullRequest)
	}
	var commits []string
	if c.Head != "" {
		commits = append(commits, c.Head)
	}
	for _, commit := range c.Commits {
		commits = append(commits, commit.SHA)
		if len(commit.Parents) > 1 {
			commits = append(commits, commit.Parents[1:]...)
		}
	}
	if len(commits) > 0 {
		logins = slices.Concat(logins, v.MergedContributors(c.Repo, commits))
	}
	return slices.Concat(logins, v.BranchContributors(c.Repo, c.Branch))
}

// Owners returns the users who issued the API tokens that an actor may be.
func Owners(v *state.View, a ci.Actor) (names []string) {
	if a.Kind != ci.ActorToken {
		return nil
	}
	for _, t := range v.Tokens() {
		if t.User == a.Name && t.Owner != "" {
			names = append(names, t.Owner)
		}
	}
	return names
}

// OfRun describes a run, without the commits that only its forge can list.
func OfRun(v *state.View, r *ci.Run) Change {
	link := state.LinkOf(v, r)
	c := OfOrigin(link, r.Origin(link))
	if r.Trigger != nil {
		c.PullRequest = cmp.Or(r.Trigger.PullRequest, c.PullRequest)
		if r.Trust != ci.TrustProtected {
			c.Branch = cmp.Or(r.Source.Branch, c.Branch)
		}
	}
	return c
}

// OfOrigin is OfRun for something that a run or a user has produced. link may be nil.
func OfOrigin(link *ci.Repo, o ci.Origin) Change {
	c := Change{Repo: link, Actors: []ci.Actor{o.By}, Inputs: o.Manual, Head: o.SHA}
	c.PullRequest, _ = strconv.Atoi(ci.PullNumber(o.Ref)) // 0 for another ref
	branch, isBranch := strings.CutPrefix(o.Ref, forge.BranchPrefix)
	if isBranch && o.Trust != ci.TrustProtected {
		c.Branch = branch
	}
	return c
}

// LoginsBehind returns the forge accounts of everyone who has influenced a run, for what the run pushes.
// A user without a known account counts under the user's own name.
func LoginsBehind(v *state.View, r *ci.Run) []string {
	c := OfRun(v, r)
	if r.CreatedBy.Kind == ci.ActorToken {
		c.Logins = []string{r.CreatedBy.Name}
	}
	all := Of(v, c)
	return sorted(slices.Concat(all.Logins, all.Users))
}

func sorted(names []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.DeleteFunc(names, func(name string) bool { return name == "" }))))
}

// Without leaves out the fields that were given to a block step of the run itself.
func (c Change) Without(block string) Change {
	c.Inputs = slices.DeleteFunc(slices.Clone(c.Inputs), func(in ci.ManualInput) bool {
		return in.Kind == ci.InputFields && in.Step == block && in.Run == ""
	})
	return c
}
