package actions

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/actions/actionsexpr"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

// This file warns of steps that rely on GitHub's runner image or on its token, and records them for the forecast.

const (
	// CodeImage is the code of the warnings that apply only to the default images and to that of BuildRunner.
	CodeImage    = "runner_image"
	platformHint = "Slipway runs Linux jobs only, and Arm jobs only on an administrator's runner"
	ownTokenHint = "store a token of the forge as a secret, and use that"
)

// ClusterWarnings drops the warnings that only lint needs, because it does not know the cluster.
// A job reports a missing runner or environment itself.
func ClusterWarnings(warnings []ci.Warning, runners []ci.ActionsRunner) []ci.Warning {
	return slices.DeleteFunc(slices.Clone(warnings), func(w ci.Warning) bool {
		if w.Code == CodeImage {
			return !UsesDefaultImage(runners)
		}
		return w.Code == CodeRunner || strings.Contains(w.Message, environmentMayBeMissing) || strings.Contains(w.Message, platformHint)
	})
}

// UsesDefaultImage reports whether a job for ubuntu-latest gets the default image.
func UsesDefaultImage(runners []ci.ActionsRunner) bool {
	ubuntu, _ := MatchRunner(runners, []string{"ubuntu-latest"})
	return ubuntu.Image == ci.DefaultActionsImage
}

// ClusterProblems drops those of the same warnings that concern the cluster's runners.
func ClusterProblems(problems spec.Problems, runners []ci.ActionsRunner) spec.Problems {
	return slices.DeleteFunc(slices.Clone(problems), func(p spec.Problem) bool {
		aboutRunners := p.Code == CodeRunner || p.Code == CodeImage
		return aboutRunners && len(ClusterWarnings([]ci.Warning{{Code: p.Code}}, runners)) == 0
	})
}

// machine is what is known of the place where a job's scripts run.
type machine struct {
	defaultImage, container, unknownVersion bool
	olderImage, builtImage                  bool

	job *ci.ActionsJob
	// combinations has those that may run on Linux.
	combinations    []facts
	fileEnv, jobEnv map[string]string
	shell           string
	// storedKey means that the job has read a secret so far, other than a token for the forge.
	storedKey bool
	setUp     setUp
}

func (c *compiler) newMachine(job *ci.ActionsJob, m fields, common jobDefaults) machine {
	env := c.settings(m.at("env"))
	return machine{
		job: job, container: m.at("container") != nil, fileEnv: common.env, jobEnv: env,
		shell:     cmp.Or(c.defaultShell(m.at("defaults")), common.shell),
		storedKey: len(common.secrets) > 0 || hasStoredKey(env),
		setUp:     setUp{named: map[string]bool{}, warned: map[string]bool{}},
	}
}

// entries is Pairs for a node whose mistakes are reported elsewhere.
func (c *compiler) entries(n *yaml.Node) fields {
	all := fields{}
	if n != nil && n.Kind == yaml.MappingNode {
		for _, pair := range c.Pairs(n, "") {
			all[pair.Key.Value] = pair
		}
	}
	return all
}

// settings returns the texts of a mapping by their keys in lower case.
func (c *compiler) settings(n *yaml.Node) map[string]string {
	values := map[string]string{}
	for key, pair := range c.entries(n) {
		values[strings.ToLower(key)] = pair.Value.Value
	}
	return values
}

func (c *compiler) defaultShell(defaults *yaml.Node) string {
	return c.settings(c.entries(defaults).at("run"))["shell"]
}

func (c *compiler) noteImage(n *yaml.Node, runner *ci.ActionsRunner, labels []string) {
	image := c.runners.imageFor(labels)
	c.machine.defaultImage = c.machine.defaultImage || image == defaultImage
	c.machine.builtImage = c.machine.builtImage || image == builtImage
	if image == ownImage || !slices.Contains(runner.Labels, "ubuntu-*") {
		return // an administrator has chosen the version
	}
	for _, label := range labels {
		version := ubuntuVersion.FindString(label)
		c.machine.olderImage = c.machine.olderImage || olderImages[version] != ""
		if version != "" && version != "ubuntu-24.04" && olderImages[version] == "" && !c.machine.unknownVersion {
			c.machine.unknownVersion = true
			c.Warnf(n, CodeImage, "an administrator can add a runner for it", "%s has no default image, and gets Ubuntu 24.04", version)
		}
	}
}

// obstacle is a reason why a step that works on GitHub fails here.
type obstacle struct {
	message, hint string
	// uncertain means that the step may not reach it, or may ignore the failure.
	uncertain bool
	// needsGitHub means that no change to the job removes it.
	needsGitHub bool
	// ofImage means that another runner image removes it. silenced means that a comment says that the cluster has one.
	ofImage, silenced bool
	// removedByBuild means that the image of BuildRunner is such an image.
	removedByBuild bool

	// These are the step's.
	line                       int
	condition, continueOnError string
}

// advisedStep is a step as the warnings read it.
type advisedStep struct {
	*machine
	at *yaml.Node
	// uses is in lower case. action lacks its ref, and repository also its directory.
	uses, action, repository string
	script, shell            string
	commands                 []command
	keys, with, env          map[string]string
}

// variable returns the template of a variable, whose name is in lower case.
func (s *advisedStep) variable(name string) string {
	return cmp.Or(s.env[name], s.jobEnv[name], s.fileEnv[name])
}

var firstParent = regexp.MustCompile(`git diff.*\bHEAD(\^1?|~1?)(\s|\.|$)`)

// advise checks one step.
func (c *compiler) advise(m fields) {
	s := &advisedStep{
		machine: &c.machine, at: cmp.Or(m.at("run"), m.at("uses")), script: c.text(m.at("run"), "run"),
		uses: strings.ToLower(strings.TrimSpace(c.text(m.at("uses"), "uses"))),
		keys: map[string]string{}, with: c.settings(m.at("with")), env: c.settings(m.at("env")),
	}
	for key, pair := range m {
		s.keys[key] = strings.TrimSpace(pair.Value.Value)
	}
	if s.at == nil || !c.mayRunOnLinux(s) {
		return
	}
	parts := remoteAction.FindStringSubmatch(s.uses)
	if parts != nil {
		s.repository = parts[1]
		s.action = parts[1] + parts[2]
	}
	if s.script != "" {
		s.shell, _, _ = strings.Cut(cmp.Or(s.keys["shell"], c.machine.shell, "bash"), " ")
		s.commands = commandsOf(s.script, s.shell)
	}
	s.storedKey = s.storedKey || hasStoredKey(s.env) || hasStoredKey(s.with) || readsSecret(s.script)
	for _, rule := range []func(*advisedStep) obstacle{githubService, foreignIssuer, refusedToken, exportedToken, systemService, hostKernel} {
		o := rule(s)
		if o.message != "" {
			c.record(s, o)
			c.warnOnce(s, CodeUnsupported, o)
		}
	}
	if !s.container {
		c.adviseOnImage(s)
	}
	if c.w.On != nil && c.w.On.PullRequest != nil && firstParent.MatchString(s.script) {
		c.Warnf(s.at, CodeUnsupported, "compare with github.event.pull_request.base.sha",
			"the parent of HEAD is not the base of a pull request, because its run checks out the head and not a merge")
	}
}

// warnOnce warns of an obstacle, unless an earlier step of the job has the same.
func (c *compiler) warnOnce(s *advisedStep, code string, o obstacle) {
	if !s.setUp.warned[o.message] && !c.Silenced(s.at, code) {
		s.setUp.warned[o.message] = true
		c.Warnf(s.at, code, o.hint, "%s", o.message)
	}
}

func (c *compiler) mayRunOnLinux(s *advisedStep) bool {
	condition := actionsexpr.Unwrap(s.keys["if"])
	return slices.ContainsFunc(s.combinations, func(known facts) bool {
		known.work = &c.adviceWork
		return condition == "" || known.predict(condition, nil) != actionsexpr.Never
	})
}

// notAFork matches the comparisons that hold in every run of the repository's own branches.
var notAFork = regexp.MustCompile(`github\.event\.pull_request\.head\.repo\.full_name == github\.repository\b|github\.repository(_owner)? == '[^']*'`)

func (c *compiler) record(s *advisedStep, o obstacle) {
	o.line = c.Line(s.at)
	o.silenced = c.Silenced(s.at, CodeImage)
	o.condition = notAFork.ReplaceAllString(actionsexpr.Unwrap(s.keys["if"]), "true")
	o.continueOnError = s.keys["continue-on-error"]
	c.obstacles[s.job] = append(c.obstacles[s.job], o)
}

var (
	missingEventCount = regexp.MustCompile(`(?i)\bevent\.pull_request\.(commits|changed_files|additions|deletions)\b`)
	mergeCommitMember = regexp.MustCompile(`(?i)\bevent\.pull_request\.merge_commit_sha\b`)
)

// adviseOnExpression reports the members of github.event that workflows compute with, and that are null here.
// A count would read as 0, so that a job would check nothing and pass.
func (r *reader) adviseOnExpression(at *yaml.Node, src string) {
	count := missingEventCount.FindString(src)
	if count != "" {
		r.Errorf(at, codeExpression, "check out with fetch-depth: 0, and compare with github.event.pull_request.base.sha", "github.%s is not supported", count)
	}
	member := mergeCommitMember.FindString(src)
	if member != "" {
		r.Warnf(at, CodeUnsupported, "", "github.%s is empty for an open pull request", member)
	}
}
