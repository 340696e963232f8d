package pipeline

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/hosting/configdiff"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// maxReplyCommits bounds each list of commits in a comment.
	maxReplyCommits = 20
	// maxReplySettings bounds the changed settings of a comment, in bytes.
	maxReplySettings = 16 << 10
)

// Command executes /why, /promote and /rollback, each with an environment and optionally
// a service. It is a links.CommandHandler.
func (s *Service) Command(ctx context.Context, c links.Command) (links.Reply, error) {
	if c.Name != "/promote" && c.Name != "/rollback" && (c.Name != "/why" || len(c.Args) == 0) {
		return links.Reply{}, links.ErrOtherCommand
	}
	if len(c.Args) < 1 || len(c.Args) > 2 {
		return links.Reply{}, ci.Errorf(ci.Invalid, "write %s ENVIRONMENT, optionally followed by a service", c.Name)
	}
	v := s.cfg.Store.View()
	name := serviceOf(v, c)
	if name == "" {
		// Each link of a monorepo gets the command, and one reply is enough.
		if len(v.ReposNamed(c.Repo.Forge, c.Repo.Name)) > 1 {
			return links.Reply{Summary: "no release of this directory is concerned"}, nil
		}
		return links.Reply{}, ci.Errorf(ci.NotFound, "this repository has no such service with a release")
	}
	req := Request{
		Key: service.Key{Environment: c.Args[0], Service: name}, Via: promotion.ViaPromote, Actor: c.Actor, IdempotencyKey: c.Key,
		Note: fmt.Sprintf("comment on pull request %d", c.Pull.Number),
	}
	if c.User != nil {
		req.Actor, req.User = ci.Actor{Kind: ci.ActorUser, Name: c.User.Name}, c.User.Name
	}
	if r := mergedRelease(v, name, c); r != nil && c.Name != "/rollback" {
		req.Release = r.ID
	}
	if c.Name == "/why" {
		return s.why(ctx, req)
	}
	switch rights, _ := v.Rights(req.User, s.cfg.Now()); {
	case !rights.In(c.Repo.Tenant).Covers(ci.RoleMember):
		return links.Reply{}, ci.Errorf(ci.Forbidden, "this needs a Slipway user with the role member in tenant %s: sign in to Slipway with this account", c.Repo.Tenant)
	case c.Name == "/rollback":
		req.Via = promotion.ViaRollback
	case !c.Pull.Merged:
		return links.Reply{}, ci.Errorf(ci.Conflict, "only a merged pull request can be promoted")
	case req.Release == "":
		return links.Reply{}, ci.Errorf(ci.NotFound, "no release of %s has been built from the merged commit yet", name)
	}
	p, err := s.Request(ctx, req)
	if err != nil {
		return links.Reply{}, err
	}
	summary := fmt.Sprintf("promotion %s of %s: %s", p.ID, p, p.State)
	headline := fmt.Sprintf("Promotion `%s` of %s: **%s**.", p.ID, p, p.State)
	return links.Reply{Summary: summary, Markdown: describe(headline, p.Decision, Diff(s.cfg.Store.View(), p))}, nil
}

// serviceOf returns the service that a command means for its link, or "".
func serviceOf(v *state.View, c links.Command) string {
	var found string
	var newest ci.RunID
	for _, p := range v.Pipelines() {
		if p.Rules != nil && p.Rules.Repo == c.Repo.ID && (len(c.Args) == 1 || c.Args[1] == p.Service) && (found == "" || p.Rules.Run > newest) {
			found, newest = p.Service, p.Rules.Run
		}
	}
	// In a monorepo, a command without a service is for those that the pull request changed.
	if found != "" && len(c.Args) == 1 && c.Repo.Dir != "" && len(v.ReposNamed(c.Repo.Forge, c.Repo.Name)) > 1 && mergedRelease(v, found, c) == nil {
		return ""
	}
	return found
}

// mergedRelease returns the release that was built from a merged pull request, or nil.
func mergedRelease(v *state.View, name string, c links.Command) *service.Release {
	releases := v.Releases(name)
	i := slices.IndexFunc(releases, func(r *service.Release) bool {
		return c.Pull.Merged && r.Trust == ci.TrustProtected && r.Repo == c.Repo.ID && r.Source.SHA == c.Pull.MergeCommit
	})
	if i < 0 {
		return nil
	}
	return releases[i]
}

func (s *Service) why(ctx context.Context, req Request) (links.Reply, error) {
	plan, err := s.Plan(ctx, req)
	if err != nil {
		return links.Reply{}, err
	}
	subject := fmt.Sprintf("%s %s to %s", req.Key.Service, plan.Release.Name(), req.Key.Environment)
	headline := "The gates for " + subject + " are **closed**."
	switch {
	case plan.Deployed:
		headline = fmt.Sprintf("%s already runs %s %s.", req.Key.Environment, req.Key.Service, plan.Release.Name())
	case plan.Verdict.Open():
		headline = "The gates for " + subject + " are **open**."
	}
	if req.Release == "" {
		headline = "No release has been built from this pull request; this is about the newest one. " + headline
	}
	if p := plan.Open; p != nil {
		headline += fmt.Sprintf(" Promotion `%s` is %s.", p.ID, p.State)
	}
	text := describe(headline, plan.Decision, plan.Diff(s.cfg.Store.View()))
	return links.Reply{Summary: subject + ": " + plan.Verdict.Summary(), Markdown: text}, nil
}

// describe renders a decision's conditions, the settings that change and the commits as Markdown.
func describe(headline string, d promotion.Decision, settings []configdiff.Change) string {
	var b strings.Builder
	b.WriteString(headline + "\n\n")
	if len(d.Verdict.Conditions) > 0 {
		b.WriteString(links.VerdictTable(d.Verdict) + "\n")
	}
	describeSettings(&b, settings)
	if d.Changes.Unknown != "" {
		b.WriteString("The commits are unknown: " + links.Code(d.Changes.Unknown) + "\n")
	}
	describeCommits(&b, "Commits that ship", d.Changes.Commits, d.Changes.More)
	describeCommits(&b, "Commits that are removed", d.Changes.Removed, d.Changes.MoreRemoved)
	return b.String()
}

// describeSettings writes a code block. Keys and values have no line breaks and never begin a line, so they cannot end it.
func describeSettings(b *strings.Builder, settings []configdiff.Change) {
	if len(settings) == 0 {
		return
	}
	b.WriteString("Settings that change:\n\n```diff\n")
	omitted, limit := 0, b.Len()+maxReplySettings
	for _, c := range slices.Concat(configdiff.Split(settings)) {
		lines := ""
		if c.From != nil {
			lines += "- " + c.Key + ": " + *c.From + "\n"
		}
		if c.To != nil {
			lines += "+ " + c.Key + ": " + *c.To + "\n"
		}
		if b.Len()+len(lines) > limit {
			omitted++
		} else {
			b.WriteString(lines)
		}
	}
	b.WriteString("```\n\n")
	if omitted > 0 {
		fmt.Fprintf(b, "**%d more did not fit.** `slipway promote --plan` shows all of them.\n\n", omitted)
	}
}

func describeCommits(b *strings.Builder, title string, commits []promotion.Commit, more bool) {
	if len(commits) == 0 && !more {
		return
	}
	b.WriteString(title + ":\n\n")
	for _, c := range commits[:min(len(commits), maxReplyCommits)] {
		fmt.Fprintf(b, "- %.12s %s by %s\n", c.SHA, links.Code(c.Subject), links.Code(c.Author))
	}
	if more || len(commits) > maxReplyCommits {
		b.WriteString("- and earlier commits\n")
	}
	b.WriteString("\n")
}
