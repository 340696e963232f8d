package actions

import (
	"cmp"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
)

// This file finds the steps that need a service which refuses a job's token or ID token.

const leaveOutHint = "remove the step, or link with --leave-out FILE:JOB"

// githubOnly lists the actions that need a service of GitHub itself.
var githubOnly = map[string]string{
	"github/codeql-action": "code scanning", "actions/dependency-review-action": "dependency graph", "ossf/scorecard-action": "API",
	"actions/deploy-pages": "Pages", "actions/configure-pages": "Pages", "dependabot/fetch-metadata": "Dependabot",
	"actions/attest": "attestations", "actions/attest-build-provenance": "attestations", "actions/attest-sbom": "attestations",
	"gradle/actions/dependency-submission": "dependency graph", "advanced-security/maven-dependency-submission-action": "dependency graph",
	"dawidd6/action-download-artifact": "workflow runs", "styfle/cancel-workflow-action": "workflow runs",
}

var (
	oldArtifacts   = lazyregexp.New(`^actions/(up|down)load-artifact@v[123]($|\.)`)
	pluginCheckout = lazyregexp.New(`^actions/checkout@v1($|\.)`)
	waitsForCheck  = lazyregexp.New(`wait-(on|for|other)-(status|check|workflow|job)|merge-gatekeeper`)
	readsChecks    = lazyregexp.New(`checks\.listForRef|/commits/.*/check-runs|\bgh (pr checks|run watch)`)
)

func githubService(s *advisedStep) obstacle {
	service := cmp.Or(githubOnly[s.repository], githubOnly[s.action])
	if s.repository == "zizmorcore/zizmor-action" && s.with["advanced-security"] != "false" {
		service = "code scanning"
	}
	waits := waitsForCheck.MatchString(s.action)
	switch {
	case service != "":
		return obstacle{message: s.repository + " needs GitHub's " + service + ", which a job's token cannot reach", hint: leaveOutHint, needsGitHub: true}
	case s.action == "actions/download-artifact" && s.with["github-token"] != "":
		return obstacle{message: "a job can download only the artifacts of its own run", hint: "remove github-token"}
	case oldArtifacts.MatchString(s.uses):
		return obstacle{message: s.uses + " uses an artifact protocol that GitHub has retired and Slipway does not serve", hint: "use v4 or later"}
	case pluginCheckout.MatchString(s.uses):
		return obstacle{message: s.uses + " is built into GitHub's runner, and has no code to run", hint: "use v2 or later"}
	case waits || readsChecks.MatchString(s.script+s.with["script"]):
		return obstacle{
			message: "no check has a job's name, because Slipway reports one status for each workflow",
			hint:    "wait for the job with needs", uncertain: !waits,
		}
	}
	return obstacle{}
}

var (
	jobToken = lazyregexp.New(`(?i)\bgithub\.token\b|\bsecrets\.github_token\b`)
	// forgeTokenName matches the inputs that hold a token for the forge.
	forgeTokenName = lazyregexp.New(`^((github|gh|repo|access|personal)[-_]?)?token$`)
)

func readsSecret(template string) bool { return len(namesRead("secrets", references(template))) > 0 }

func hasStoredKey(values map[string]string) bool {
	for name, value := range values {
		if !forgeTokenName.MatchString(name) && readsSecret(value) {
			return true
		}
	}
	return false
}

// hasOwnToken reports whether a step gets a token for the forge in place of the job's.
func (s *advisedStep) hasOwnToken() bool {
	tokens := []string{s.variable("github_token"), s.variable("gh_token")}
	for name, value := range s.with {
		if strings.HasSuffix(name, "token") {
			tokens = append(tokens, value)
		}
	}
	own := func(token string) bool { return token != "" && !jobToken.MatchString(token) }
	return slices.ContainsFunc(tokens, own) || slices.ContainsFunc(tokens, readsSecret) || readsSecret(s.script)
}

// find returns the first command that matches, preferring one that is not guarded.
func (s *advisedStep) find(pattern *lazyregexp.Regexp) (found command, ok bool) {
	for _, c := range s.commands {
		better := !ok || found.guarded
		if better && pattern.MatchString(c.String()) && !slices.Contains(c.words, "--dry-run") {
			found = c
			ok = true
		}
	}
	return found, ok
}

// idTokenActions has the actions that present an ID token to a service with a fixed list of issuers,
// unless they get a key in an input.
var idTokenActions = map[string]struct{ service, key string }{
	"pypa/gh-action-pypi-publish":             {"PyPI", "password"},
	"js-devtools/npm-publish":                 {"npm", "token"},
	"rubygems/release-gem":                    {"RubyGems", "setup-trusted-publisher"},
	"rubygems/configure-rubygems-credentials": {"RubyGems", "api-token"},
	"rust-lang/crates-io-auth-action":         {service: "crates.io"},
	"nuget/login":                             {service: "NuGet"},
	"sigstore/gh-action-sigstore-python":      {"Sigstore", "identity-token"},
}

var (
	npmPublish = lazyregexp.New(`^(npm|pnpm|yarn|npx|lerna|changeset)\b.* (publish|semantic-release)( |$)`)
	cosign     = lazyregexp.New(`^cosign (sign|attest)`)
	// idTokenCommands use an ID token if the job has no stored key.
	idTokenCommands = []struct {
		service string
		pattern *lazyregexp.Regexp
	}{
		{"JSR", lazyregexp.New(`^(deno|(npx |bunx |\w+ dlx )?jsr) publish\b`)},
		{"npm", npmPublish},
		{"PyPI", lazyregexp.New(`^(uv|pdm) publish\b|\btwine upload\b|^maturin (publish|upload)\b`)},
		{"pub.dev", lazyregexp.New(`^(dart|flutter) pub publish\b`)},
	}
)

func foreignIssuer(s *advisedStep) obstacle {
	refusal := func(service string, uncertain bool) obstacle {
		return obstacle{
			message: service + " does not accept Slipway's ID tokens", uncertain: uncertain,
			hint: "store a key for " + service + " as a secret, or keep this job on GitHub",
		}
	}
	action, listed := idTokenActions[s.action]
	if listed && s.with[action.key] == "" {
		return refusal(action.service, false)
	}
	if s.action == "codecov/codecov-action" && s.with["use_oidc"] == "true" {
		return refusal("Codecov", s.with["fail_ci_if_error"] != "true")
	}
	publish, publishes := s.find(npmPublish)
	provenance := slices.Contains(publish.words, "--provenance") || cmp.Or(s.with["provenance"], s.variable("npm_config_provenance")) == "true"
	if provenance && (publishes || action.service == "npm") {
		return obstacle{
			message: "npm does not accept Slipway's ID tokens, which provenance needs", uncertain: publish.guarded,
			hint: "publish with a stored key and without provenance, or keep this job on GitHub",
		}
	}
	sign, signs := s.find(cosign)
	if signs && !strings.Contains(sign.String(), "--key") && !strings.Contains(sign.String(), "--fulcio-url") {
		return refusal("Sigstore", sign.guarded)
	}
	if s.storedKey || s.job.Permissions["id-token"] != "write" {
		return obstacle{}
	}
	for _, known := range idTokenCommands {
		c, found := s.find(known.pattern)
		if found {
			return refusal(known.service, c.guarded)
		}
	}
	return obstacle{}
}

// beyondToken lists actions whose work no permission of the job's token allows.
var beyondToken = map[string]string{
	"actions/stale": "close issues", "peter-evans/close-issue": "close issues", "dessant/lock-threads": "lock issues",
	"peter-evans/create-pull-request": "open pull requests", "googleapis/release-please-action": "open pull requests",
	"changesets/action": "open pull requests", "hmarr/auto-approve-action": "review pull requests",
	"pascalgn/automerge-action": "merge pull requests", "release-drafter/release-drafter": "use GraphQL",
	"goreleaser/goreleaser-action": "publish through api.github.com", "google-github-actions/release-please-action": "open pull requests",
	"marocchino/sticky-pull-request-comment": "use GraphQL", "peter-evans/repository-dispatch": "send events",
	"micnncim/action-label-syncer": "edit labels", "endbug/label-sync": "edit labels", "crazy-max/ghaction-github-labeler": "edit labels",
	"enricomi/publish-unit-test-result-action": "use GraphQL",
	"coverallsapp/github-action":               "sign in to Coveralls", "shogo82148/actions-goveralls": "sign in to Coveralls",
}

var (
	githubCLI     = lazyregexp.New(`^(gh [a-z]|goreleaser release)`)
	githubRequest = lazyregexp.New(`^(curl|wget|\w+ (registry )?login) .*\b((api|uploads)\.github\.com|ghcr\.io)`)
	tokenVariable = lazyregexp.New(`\$\{?(GITHUB|GH)_TOKEN\b`)
)

func refusedToken(s *advisedStep) obstacle {
	request, requests := s.find(githubRequest)
	inVariable := tokenVariable.MatchString(s.script) && jobToken.MatchString(s.variable("github_token")+s.variable("gh_token"))
	requests = requests && (inVariable || jobToken.MatchString(s.script))
	cli, usesCLI := s.find(githubCLI)
	onlyBuilds := strings.Contains(s.with["args"]+s.script, "--snapshot") || s.with["install-only"] == "true" || s.with["args"] == "check"
	o := obstacle{hint: ownTokenHint}
	switch {
	case s.action == "docker/login-action" && jobToken.MatchString(s.with["password"]),
		requests && slices.Contains(request.words, "login"):
		o.message = "a registry such as ghcr.io refuses the job's token"
		o.hint += ", or push to $SLIPWAY_REGISTRY"
		o.uncertain = request.guarded
	case requests:
		o.message = "github.com refuses the job's token"
		o.hint = "send the request to $GITHUB_API_URL"
		o.uncertain = true // curl succeeds without --fail
	case s.hasOwnToken() || onlyBuilds:
	case beyondToken[s.action] != "":
		o.message = s.action + " cannot " + beyondToken[s.action] + " with the job's token"
		o.uncertain = s.with["fail-on-error"] == "false" || s.with["comment_mode"] == "off"
	case usesCLI:
		o.message = cli.words[0] + " cannot use the job's token"
		o.uncertain = cli.guarded
	case s.action == "docker/build-push-action" && (s.with["context"] == "" || strings.Contains(s.with["context"], "defaultContext")):
		o.message = s.action + " fetches from the forge, which refuses the job's token"
		o.hint = "use actions/checkout, and set context: ."
	case s.action == "actions/github-script":
		return refusedCall(s.with["script"])
	}
	return o
}

// serviceVariables hold the keys of services that check a job's token with GitHub.
var serviceVariables = strings.Fields("coveralls_repo_token coveralls_token node_auth_token npm_token nuget_auth_token gem_host_api_key maven_password")

func exportedToken(s *advisedStep) obstacle {
	for _, name := range serviceVariables {
		if jobToken.MatchString(s.env[name]) {
			return obstacle{
				message: strings.ToUpper(name) + " holds the job's token, which no other service accepts", hint: "store a key for that service as a secret",
			}
		}
	}
	return obstacle{}
}

var (
	octokitCall = lazyregexp.New(`\b(?:github|octokit)\.(?:(graphql)\b|rest\.(\w+\.\w+)|((?:pulls|issues|repos|git|actions)\.\w+))`)
	// allowedCall matches Octokit's names for the routes of package jobtoken.
	allowedCall = lazyregexp.New(`^((pulls|git)\.(get|list)\w*|checks\.(get|create|update|listForRef)|` +
		`issues\.(get|create|listForRepo|listMilestones|\w+Comments?(ForRepo)?|listLabels\w+|(add|set)Labels|removeLabel)|` +
		`repos\.(get|getContent|getReadme|getBranch|getCommit|list(Branches|Tags|Commits)|compareCommits\w*|downloadTarballArchive|` +
		`\w+Release\w*|\w+(Commit|Combined)Status\w*|listPullRequestsAssociatedWithCommit))$`)
	scriptBranch = lazyregexp.New(`\b(if|try|for|while)\b`)
)

// refusedCall finds a call of a JavaScript text that the job's token does not allow.
func refusedCall(script string) obstacle {
	for _, m := range octokitCall.FindAllStringSubmatch(script, -1) {
		name := cmp.Or(m[1:]...)
		if allowedCall.MatchString(name) {
			continue
		}
		before, _, _ := strings.Cut(script, m[0])
		return obstacle{message: "github-script cannot call " + name + " with the job's token", hint: ownTokenHint, uncertain: scriptBranch.MatchString(before)}
	}
	return obstacle{}
}
