package actions

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/actions/actionsexpr"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/platform"
)

const (
	maxTimeout = 5 * 24 * time.Hour // GitHub's for self-hosted runners
	maxLabels  = 32
)

// place decides where and how long a job runs.
func (e *Evaluator) place(l level) Decision {
	labels, err := runsOn(l.job, l.scope)
	if err != nil {
		return failure("runs-on: %v", err)
	}
	var runners []ci.ActionsRunner
	if e.run.Actions != nil {
		runners = e.run.Actions.Runners
	}
	runner, unsupported := MatchRunner(runners, labels)
	if unsupported != "" && e.run.Actions.LeaveOutUnsupported {
		return Decision{State: ci.StepSkipped, Reason: ci.ReasonLeftOut, Message: unsupported}
	}
	if unsupported != "" && e.run.Actions.ExcludeUnsupported {
		return Decision{State: ci.StepSkipped, Reason: ci.ReasonExcluded, Message: unsupported}
	}
	if unsupported != "" {
		return Decision{State: ci.StepNotRun, Reason: ci.ReasonUnsupported, Message: unsupported}
	} else if runner == nil {
		return Decision{State: ci.StepFailed, Reason: ci.ReasonPolicy, Message: fmt.Sprintf(
			"no runner has the labels %s; an administrator can add one to the settings for GitHub Actions", brief(strings.Join(labels, ", ")))}
	}
	p := &ci.ActionsPlacement{Labels: labels, Image: runner.Image, Queue: cmp.Or(runner.Queue, baseStep().Queue), Tags: runner.Tags}
	p.User = runner.User
	if p.Timeout, err = timeout(l.job, l.scope); err != nil {
		return failure("timeout-minutes: %v", err)
	}
	if p.SoftFail, err = l.scope.boolean(l.job.ContinueOnError, false); err != nil {
		return failure("continue-on-error: %v", err)
	}
	environment, err := environmentName(l.job, l.scope)
	if err != nil {
		return failure("environment: %v", err)
	}
	return Decision{Placement: p, Resources: runner.Resources, Environment: environment}
}

func timeout(job *ci.ActionsJob, s scope) (time.Duration, error) {
	text, err := s.text(job.Timeout)
	minutes := actionsexpr.Number(text)
	switch {
	case err != nil || minutes == 0:
		return defaultTimeout, err
	case minutes < 0 || math.IsNaN(minutes):
		return 0, fmt.Errorf("%q is not a positive number", brief(text))
	}
	return time.Duration(min(minutes, maxTimeout.Minutes()) * float64(time.Minute)), nil
}

// runsOn returns a job's labels in lower case. A runner group counts as one more label.
func runsOn(job *ci.ActionsJob, s scope) (labels []string, _ error) {
	v, err := s.document(job.RunsOn)
	if err != nil {
		return nil, err
	}
	for _, label := range leaves(v, job.RunsOn) {
		labels = append(labels, strings.ToLower(label))
	}
	if len(labels) == 0 || len(labels) > maxLabels {
		return nil, fmt.Errorf("it must name 1 to %d labels", maxLabels)
	}
	return labels, nil
}

// MatchRunner returns the first runner that has all of a job's labels, else the default for Ubuntu, else nil.
// For a job that no Linux host of the fleet can stand in for, it says why instead.
func MatchRunner(runners []ci.ActionsRunner, labels []string) (_ *ci.ActionsRunner, unsupported string) {
	for _, label := range labels {
		for word, system := range map[string]string{"windows": "Windows", "macos": "macOS"} {
			if strings.Contains(label, word) && !strings.Contains(label, "ubuntu") && !strings.Contains(label, "linux") {
				return nil, fmt.Sprintf("runs-on %s needs %s, and Slipway runs jobs on Linux only", label, system)
			}
		}
	}
	has := func(r ci.ActionsRunner) bool {
		return !slices.ContainsFunc(labels, func(label string) bool {
			return !slices.ContainsFunc(r.Labels, func(pattern string) bool {
				matches, _ := path.Match(strings.ReplaceAll(pattern, "/", "\x00"), strings.ReplaceAll(label, "/", "\x00"))
				return matches || pattern == label
			})
		})
	}
	ubuntu := ci.ActionsRunner{Labels: []string{"ubuntu-*"}, Image: ci.DefaultActionsImage}
	for _, label := range labels {
		ubuntu.Image = cmp.Or(olderImages[ubuntuVersion.FindString(label)], ubuntu.Image)
	}
	arm := slices.IndexFunc(labels, armLabel.MatchString)
	for _, r := range append(slices.Clone(runners), ubuntu) {
		switch {
		case !has(r):
		case arm < 0:
			return &r, ""
		case servesArm(r):
			tags := map[string]string{}
			maps.Copy(tags, r.Tags)
			tags[ci.TagArch] = platform.ARM64
			r.Tags = tags
			return &r, ""
		default:
			unsupported = fmt.Sprintf("runs-on %s needs an Arm host, and no runner has that label", labels[arm])
		}
	}
	return nil, unsupported
}

// servesArm reports whether a runner takes the jobs that have an Arm label.
func servesArm(r ci.ActionsRunner) bool {
	arch := r.Tags[ci.TagArch]
	if arch == "" {
		return slices.ContainsFunc(r.Labels, armLabel.MatchString)
	}
	return arch == platform.ARM64 || arch == ci.AnyArch
}

var (
	armLabel      = regexp.MustCompile(`(^|[^a-z])(arm|aarch)(v?\d+)?($|[^a-z])`)
	ubuntuVersion = regexp.MustCompile(`^ubuntu-\d\d\.\d\d`)
	// olderImages has the default images other than ci.DefaultActionsImage.
	olderImages = map[string]string{
		"ubuntu-20.04": "ghcr.io/catthehacker/ubuntu:act-20.04",
		"ubuntu-22.04": "ghcr.io/catthehacker/ubuntu:act-22.04",
	}
)
