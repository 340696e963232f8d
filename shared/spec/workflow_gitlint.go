package spec

import (
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	codeNoGit   = "no_git_directory"
	codeShallow = "shallow_history"
)

var (
	// standaloneGit are the subcommands that work outside a repository.
	standaloneGit = words(`clone init config ls-remote version help apply hash-object check-ref-format merge-file credential
		credential-store credential-cache interpret-trailers stripspace`)
	// historyGit are the subcommands whose answer changes with the depth.
	historyGit = words(`log rev-list describe merge-base blame shortlog cherry tag`)

	// historyTools compare commits, and repositoryTools need at least the index.
	historyTools = commandLines(`goreleaser release, goreleaser build, semantic-release, git-cliff, setuptools_scm, diff-cover, gitlint,
		commitlint --from, commitlint --last, changeset status, gitleaks detect, gitleaks git, trufflehog git, nx affected,
		lerna changed, lerna --since, turbo --affected, jest --changedSince, vitest --changed, pre-commit --from-ref,
		golangci-lint --new, golangci-lint --new-from-rev, golangci-lint --new-from-merge-base`)
	repositoryTools = commandLines(`pre-commit run, lint-staged, lefthook run, git-lfs, jest --onlyChanged, check-manifest`)
)

// gitCall is a call of git, or of a tool that reads the repository.
type gitCall struct {
	call
	what    string   // as a warning names it
	command string   // the subcommand of git, or "" for another tool
	rest    []string // the arguments after command
}

// repositoryCalls returns the calls that use the workspace's repository. It stops where the script
// creates a repository of its own, or enters one that it has cloned.
func (sc *script) repositoryCalls() (found []gitCall) {
	cloned := false
	for _, c := range sc.calls {
		if c.name != "git" {
			if cloned && (c.name == "cd" || c.name == "pushd") {
				return found
			}
			tool := c.match(historyTools) + c.match(repositoryTools)
			if tool != "" && !c.has("--no-git") {
				found = append(found, gitCall{call: c, what: c.name})
			}
			continue
		}
		g, elsewhere := parseGit(c)
		if g.command == "init" || (g.command == "clone" && c.has(".")) {
			return found
		}
		cloned = cloned || g.command == "clone"
		standalone := g.command == "" || slices.Contains(standaloneGit, g.command) || c.has("--no-index", "--remote", "--help")
		ownDirectory := cloned && c.has("-C")
		installs := g.command == "lfs" && c.has("install", "version")
		if !standalone && !elsewhere && !ownDirectory && !installs {
			found = append(found, g)
		}
	}
	return found
}

// parseGit finds the subcommand. elsewhere is set if an option names a repository outside the workspace.
func parseGit(c call) (g gitCall, elsewhere bool) {
	for i := 0; i < len(c.args); i++ {
		arg := c.args[i]
		switch {
		case arg == "-C" || arg == "-c" || arg == "--git-dir" || arg == "--work-tree":
			i++
			elsewhere = elsewhere || (i < len(c.args) && strings.HasPrefix(c.args[i], "/"))
		case strings.HasPrefix(arg, "-"):
			elsewhere = elsewhere || strings.HasPrefix(arg, "--git-dir=/")
		default:
			return gitCall{call: c, what: "git " + arg, command: arg, rest: c.args[i+1:]}, elsewhere
		}
	}
	return gitCall{call: c}, elsewhere
}

// lintGit warns of the first command that needs a repository, or a history, that the step's workspace lacks.
// It refuses git itself where a key for speed has removed .git, because such a key must not change a result.
func (p *parser) lintGit(s *ci.Step, m *mapping, sc *script) {
	calls := sc.repositoryCalls()
	if len(calls) == 0 {
		return
	}
	var cause, hint string
	switch {
	case s.Checkout.Disabled:
		cause, hint = "checkout: false leaves its workspace empty", "set checkout: true on this step"
	case len(s.Sources) > 0 && s.SkipIfPassed:
		cause, hint = "sources and skip_if_passed remove .git", "remove sources, and set skip_if_passed: false on this step"
	case len(s.Sources) > 0:
		cause, hint = "sources removes .git", "remove sources from this step"
	case s.SkipIfPassed:
		cause, hint = reuseKey(m)+" removes .git", "set skip_if_passed: false on this step"
	default:
		p.lintShallow(s, calls)
		return
	}
	severity, first := Warning, calls[0]
	direct := slices.IndexFunc(calls, func(g gitCall) bool { return g.command != "" })
	if direct >= 0 && !s.Checkout.Disabled && !slices.ContainsFunc(sc.calls, call.mayLeaveWorkspace) {
		severity, first = Error, calls[direct]
	}
	line, col := p.source.place(first.at.node, first.at.offset)
	p.add(severity, line, col, codeNoGit, hint, "step %s runs %s, but %s, so the command fails, or a check that uses its output passes wrongly",
		writtenID(s), short(first.what), cause)
}

// mayLeaveWorkspace reports whether a call changes to a directory that can have a repository of its own.
func (c call) mayLeaveWorkspace() bool {
	isElsewhere := func(arg string) bool { return strings.IndexAny(arg, "/~"+expanded) == 0 }
	return (c.name == "cd" || c.name == "pushd") && slices.ContainsFunc(c.args, isElsewhere)
}

func (p *parser) lintShallow(s *ci.Step, calls []gitCall) {
	if s.Checkout.Depth == 0 {
		return
	}
	for _, g := range calls {
		if g.command == "fetch" || g.command == "pull" {
			return
		}
		if g.needsHistory(s.Checkout.Depth) {
			p.warnAt(g.at, codeShallow, "set checkout: { depth: 0 } on this step",
				"step %s runs %s, but checkout has depth %d, so the command misses older commits, their tags and other branches",
				writtenID(s), short(g.what), s.Checkout.Depth)
			return
		}
	}
}

// needsHistory reports whether the call reads commits beyond a depth.
func (g gitCall) needsHistory(depth int) bool {
	if g.command == "" {
		return g.match(historyTools) != ""
	}
	bounded := false
	for i, arg := range g.rest {
		reach := commitsReached(arg, strings.Join(g.rest[i+1:min(i+2, len(g.rest))], ""))
		otherBranch := strings.HasPrefix(arg, "origin/") && g.command != "push"
		if reach > depth || otherBranch {
			return true
		}
		bounded = bounded || reach > 0
	}
	creates := g.command == "tag" && len(g.rest) > 0 && !g.has("-l", "--list", "--sort", "--merged", "--contains")
	return slices.Contains(historyGit, g.command) && !bounded && !creates && !g.has("--exact-match")
}

// commitsReached returns how many commits an argument such as -3 or HEAD~2 covers, or 0.
func commitsReached(arg, next string) int {
	ancestor, ok := strings.CutPrefix(arg, "HEAD")
	ancestor, _, _ = strings.Cut(ancestor, "..")
	if ok && ancestor != "" && strings.Trim(ancestor, "^~") == "" {
		return len(ancestor) + 1
	}
	if ok && strings.HasPrefix(ancestor, "~") {
		n, _ := strconv.Atoi(ancestor[1:]) // 0 if it is computed
		return n + 1
	}
	if arg == "-n" || arg == "--max-count" {
		arg = "-" + next
	}
	for _, prefix := range []string{"--max-count=", "-n", "-"} {
		number, ok := strings.CutPrefix(arg, prefix)
		if ok {
			n, _ := strconv.Atoi(number) // 0 for any other option
			return n
		}
	}
	return 0
}

// writtenID returns the id that a step has in the file.
func writtenID(s *ci.Step) string {
	if s.Variant != nil {
		return s.Variant.Group
	}
	return s.ID
}

// reuseKey names the key that makes a step reuse results.
func reuseKey(step *mapping) string {
	if step.has("skip_if_passed") {
		return "skip_if_passed"
	}
	return "the workflow's skip_if_passed"
}
