package actions

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

// This file warns of steps that rely on GitHub's runner image or on its token.

const (
	// codeImage is the code of the warnings that apply only to the default images.
	codeImage    = "runner_image"
	platformHint = "Slipway runs Linux jobs only, and Arm jobs only on an administrator's runner"
	ownTokenHint = "store a token of the forge as a secret, and use that"
)

// ClusterWarnings drops the warnings that only lint needs, because it does not know the cluster.
// A job reports a missing runner or environment itself.
func ClusterWarnings(warnings []ci.Warning, runners []ci.ActionsRunner) []ci.Warning {
	ubuntu, _ := MatchRunner(runners, []string{"ubuntu-latest"})
	return slices.DeleteFunc(slices.Clone(warnings), func(w ci.Warning) bool {
		if w.Code == codeImage {
			return ubuntu.Image != ci.DefaultActionsImage
		}
		return w.Code == CodeRunner || strings.Contains(w.Message, environmentMayBeMissing) || strings.Contains(w.Message, platformHint)
	})
}

// ClusterProblems drops those of the same warnings that concern the cluster's runners.
func ClusterProblems(problems spec.Problems, runners []ci.ActionsRunner) spec.Problems {
	return slices.DeleteFunc(slices.Clone(problems), func(p spec.Problem) bool {
		aboutRunners := p.Code == CodeRunner || p.Code == codeImage
		return aboutRunners && len(ClusterWarnings([]ci.Warning{{Code: p.Code}}, runners)) == 0
	})
}

// machine is what is known of the place where a job's scripts run.
type machine struct {
	defaultImage, container, unknownVersion bool
	// settled has the programs that an earlier step has installed, or was warned of.
	settled []string
}

func (c *compiler) noteDefaultImage(n *yaml.Node, labels []string) {
	c.machine.defaultImage = true
	for _, label := range labels {
		version := ubuntuVersion.FindString(label)
		if version != "" && version != "ubuntu-24.04" && olderImages[version] == "" && !c.machine.unknownVersion {
			c.machine.unknownVersion = true
			c.Warnf(n, codeImage, "an administrator can add a runner for it", "%s has no default image, and gets Ubuntu 24.04", version)
		}
	}
}

// invocation matches one of the programs at the start of a shell command.
func invocation(programs string) *regexp.Regexp {
	return regexp.MustCompile(`(?m)(?:^|[;&|(!]|\b(?:sudo|until|while|if|then|do) )[ \t]*(` + programs + `)[ \t]`)
}

// missingTools lists what GitHub's image has and the default images lack, with the text of a step that installs it.
var missingTools = []struct {
	use      *regexp.Regexp
	provider *regexp.Regexp
}{
	{invocation("go|gofmt"), regexp.MustCompile(`setup-go|golang`)},
	{invocation(`java|javac|\./gradlew|\./mvnw`), regexp.MustCompile(`setup-java|setup-graalvm|jdk`)},
	{invocation("mvn"), regexp.MustCompile(`(setup-|install.*)maven`)},
	{invocation("gh"), regexp.MustCompile(`install.*\bgh\b|setup-gh|cli/cli`)},
	{invocation("nc"), regexp.MustCompile(`netcat`)},
	{invocation("pg_ctl|pg_ctlcluster|mysqld"), regexp.MustCompile(`(setup-|install.*)(postgres|mysql|mariadb)`)},
}

var (
	// anyInstaller matches an action that may install any tool.
	anyInstaller = regexp.MustCompile(`^[.$]/|mise-action|asdf|nix|devbox`)
	systemctl    = invocation("systemctl")
	githubCLI    = invocation("gh|goreleaser release")
	jobToken     = regexp.MustCompile(`(?i)\bgithub\.token\b|\bsecrets\.github_token\b`)
	firstParent  = regexp.MustCompile(`git diff.*\bHEAD(\^1?|~1?)(\s|\.|$)`)
)

// beyondToken lists actions whose work no permission of the job's token allows.
var beyondToken = map[string]string{
	"actions/stale": "close issues", "peter-evans/close-issue": "close issues", "dessant/lock-threads": "lock issues",
	"peter-evans/create-pull-request": "open pull requests", "googleapis/release-please-action": "open pull requests",
	"changesets/action": "open pull requests", "hmarr/auto-approve-action": "review pull requests",
	"pascalgn/automerge-action": "merge pull requests", "release-drafter/release-drafter": "use GraphQL",
	"goreleaser/goreleaser-action": "publish through api.github.com",
}

// advise checks one step.
func (c *compiler) advise(m fields) {
	uses := strings.ToLower(c.text(m.at("uses"), "uses"))
	script := c.text(m.at("run"), "run")
	given := map[string]string{}
	ownToken := false
	for _, key := range []string{"env", "with"} {
		if n := m.at(key); n != nil && n.Kind == yaml.MappingNode {
			for _, pair := range c.Pairs(n, key) {
				name := strings.ToLower(pair.Key.Value)
				given[name] = pair.Value.Value
				ownToken = ownToken || (strings.HasSuffix(name, "token") && !jobToken.MatchString(pair.Value.Value))
			}
		}
	}
	at := cmp.Or(m.at("run"), m.at("uses"))
	c.adviseOnImage(at, uses, script)
	action, _, _ := strings.Cut(uses, "@")
	onlyBuilds := strings.Contains(given["args"]+script, "--snapshot") || given["install-only"] == "true"
	switch {
	case beyondToken[action] != "" && !ownToken && !onlyBuilds:
		c.Warnf(at, CodeUnsupported, ownTokenHint, "%s cannot %s with the job's token", action, beyondToken[action])
	case githubCLI.MatchString(script) && !ownToken && !onlyBuilds:
		c.Warnf(at, CodeUnsupported, ownTokenHint, "%s cannot use the job's token", githubCLI.FindStringSubmatch(script)[1])
	case action == "docker/login-action" && jobToken.MatchString(given["password"]),
		strings.Contains(script, "login ghcr.io") && jobToken.MatchString(script+given["github_token"]):
		c.Warnf(at, CodeUnsupported, ownTokenHint+", or push to $SLIPWAY_REGISTRY", "a registry such as ghcr.io refuses the job's token")
	case action == "docker/build-push-action" && !ownToken && (given["context"] == "" || strings.Contains(given["context"], "defaultContext")):
		c.Warnf(at, CodeUnsupported, "use actions/checkout, and set context: .", "%s fetches from the forge, which refuses the job's token", action)
	}
	if c.w.On != nil && c.w.On.PullRequest != nil && firstParent.MatchString(script) {
		c.Warnf(at, CodeUnsupported, "compare with github.event.pull_request.base.sha",
			"the parent of HEAD is not the base of a pull request, because its run checks out the head and not a merge")
	}
}

func (c *compiler) adviseOnImage(at *yaml.Node, uses, script string) {
	if systemctl.MatchString(script) {
		c.Warnf(at, CodeUnsupported, "use services", "systemctl fails, because no systemd runs in a job")
	}
	if !c.machine.defaultImage || c.machine.container {
		return
	}
	for _, tool := range missingTools {
		use := tool.use.FindStringSubmatch(script)
		installs := tool.provider.MatchString(uses+script) || anyInstaller.MatchString(uses)
		if slices.Contains(c.machine.settled, tool.use.String()) || (use == nil && !installs) {
			continue
		}
		c.machine.settled = append(c.machine.settled, tool.use.String())
		if !installs {
			c.Warnf(at, codeImage, "install it in an earlier step", "the default runner image lacks the program for %s", use[1])
		}
	}
}

var missingEventMember = regexp.MustCompile(`(?i)\bevent\.pull_request\.(commits|changed_files|additions|deletions|merge_commit_sha)\b`)

// adviseOnExpression warns of members of github.event that workflows compute with, and that are null here.
func (r *reader) adviseOnExpression(at *yaml.Node, src string) {
	if member := missingEventMember.FindString(src); member != "" {
		r.Warnf(at, CodeUnsupported, "", "github.%s is empty for an open pull request", member)
	}
}
