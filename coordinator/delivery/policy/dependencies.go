package policy

import (
	"cmp"
	"strings"

	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

// Dependency is what is known about one entry of a pull request's Depends-On lines. The zero value closes the gate.
type Dependency struct {
	// Of is the pull request with the line, and On the one that it names.
	Of, On string
	// Problem is a mistake in the line, and Cycle a path that returns to a pull request.
	Problem, Cycle string
	// Unknown says why the forge could not be read.
	Unknown string
	// Open and Merged describe On.
	Open, Merged bool
	// Running and Missing name the services that On changes and that belong in
	// the promotion's environment, by whether they run it there.
	Running, Missing []string
	// Reverted and Unreleased name those of Missing that run a revert of On, and those of which no release has it.
	Reverted, Unreleased []string
	// Retired names those of Missing that are retired, and Unreachable those whose pipeline no longer leads to the environment.
	Retired, Unreachable []string
	// Through is set if Of is in an unlinked repository, where an edit has no effect. It names the promoted pull request that leads to Of.
	Through string
	// Warning is set if Problem is about text that only resembles a Depends-On line.
	Warning bool
	// Doubt says why On may not run although no service is missing.
	Doubt string
	// MayNotShip is set if the release only resembles Of. The dependency then warns, and closes no gate.
	MayNotShip bool
	// OfURL and OnURL are the pages of the pull requests, if they are known.
	OfURL, OnURL string
}

// restoreAccess is the remedy for a repository that cannot be read.
const restoreAccess = "a tenant admin can restore Slipway's access to the repository, or link it again"

func warning(g policy.Gate, format string, args ...any) policy.Condition {
	c := met(g, format, args...)
	c.Warning = true
	return c
}

func (d Dependency) withLinks(c policy.Condition) policy.Condition {
	c.Of = policy.Link{Text: d.Of, URL: d.OfURL}
	c.On = policy.Link{Text: d.On, URL: d.OnURL}
	c.Awaited = strings.Join(d.Missing, " ")
	return c
}

// editable names the pull request whose description can drop the dependency.
func (d Dependency) editable() string { return cmp.Or(d.Through, d.Of) }

func (d Dependency) removeLine() string { return "remove the Depends-On line from " + d.editable() }

// unmerged returns the condition of an entry that is not known to be merged.
func (d Dependency) unmerged() (policy.Condition, bool) {
	const gate = policy.GateDependency
	edit := "edit the Depends-On lines in the description of " + d.editable()
	switch {
	case d.Cycle != "":
		return unmet(gate, "remove one of these Depends-On lines", "the dependencies form a cycle: %s", d.Cycle), true
	case d.Warning:
		return warning(gate, "%s: %s", d.Of, d.Problem), true
	case d.Problem != "":
		return unmet(gate, edit, "%s: %s", d.Of, d.Problem), true
	case d.Unknown != "":
		remedy := restoreAccess
		if d.On != "" {
			remedy = d.removeLine() + "; or " + restoreAccess
		}
		return unmet(gate, remedy, "cannot check the dependencies of %s: %s", d.Of, d.Unknown), true
	case d.Open:
		return unmet(gate, "merge "+d.On+" first", "%s depends on %s, which is not merged", d.Of, d.On), true
	case !d.Merged:
		return unmet(gate, edit, "%s depends on %s, which was closed without a merge or does not exist", d.Of, d.On), true
	}
	return policy.Condition{}, false
}

// EvaluateDependencies returns the conditions under which a pull request may merge: all that it names are merged.
func EvaluateDependencies(list []Dependency) []policy.Condition {
	out := &results{verdict: &policy.Verdict{}, source: policy.SourceBuiltIn}
	for _, d := range list {
		c, decided := d.unmerged()
		if !decided {
			c = met(policy.GateDependency, "%s depends on %s, which is merged", d.Of, d.On)
		}
		out.add(d.withLinks(c))
	}
	return out.verdict.Conditions
}

// dependencies adds the conditions under which pull requests may ship: all that they depend on run in the environment.
func (in *Promotion) dependencies(out *results) {
	for _, d := range in.Dependencies {
		c := in.dependency(d)
		switch {
		case d.MayNotShip && c.Met:
			continue
		case d.MayNotShip:
			c = warning(c.Gate, "cannot tell whether the release has a part of %s: some changed lines are the same; %s", d.Of, c.Why)
		case d.Unknown != "":
			c = in.waivable(c)
		}
		out.add(d.withLinks(c))
	}
}

func (in *Promotion) dependency(d Dependency) policy.Condition {
	const gate = policy.GateDependency
	c, decided := d.unmerged()
	if decided {
		return c
	}
	names := func(list []string) string { return strings.Join(list, ", ") }
	subject := d.Of + " depends on " + d.On
	waiting := subject + ", which is not yet running and verified in " + in.Environment + ": waiting for " + names(d.Missing)
	orEdit := ", or " + d.removeLine()
	switch {
	case len(d.Retired) > 0:
		return unmet(gate, d.removeLine()+"; or an admin of its tenant can run `slipway service reinstate "+d.Retired[0]+"`, and promote a release that has it",
			"%s, which changes a retired service and cannot reach %s: %s", subject, in.Environment, names(d.Retired))
	case len(d.Unreachable) > 0:
		return unmet(gate, d.removeLine()+", or correct the pipeline in the service file of "+names(d.Unreachable),
			"%s; the pipeline of %s no longer leads there", waiting, names(d.Unreachable))
	case len(d.Reverted) > 0:
		return unmet(gate, "promote a release of "+names(d.Reverted)+" that restores it"+orEdit,
			"%s, which is reverted or incomplete in %s: waiting for %s", subject, in.Environment, names(d.Missing))
	case len(d.Unreleased) > 0:
		return unmet(gate, "if no build is running, the team of "+names(d.Unreleased)+" can start its release workflow"+orEdit,
			"%s; no release of %s has it yet", waiting, names(d.Unreleased))
	case len(d.Missing) > 0:
		return unmet(gate, "promote a release of "+names(d.Missing)+" that has it"+orEdit, "%s", waiting)
	case d.Doubt != "":
		return warning(gate, "%s, and Slipway cannot tell whether %s has all of it: %s", subject, in.Environment, d.Doubt)
	case len(d.Running) > 0:
		return met(gate, "%s, which runs in %s: %s", subject, in.Environment, names(d.Running))
	}
	return met(gate, "%s, which is merged and changes no service of %s", subject, in.Environment)
}
