// Package provenance records how a release was built, and renders that record as an in-toto
// statement with a SLSA provenance predicate.
package provenance

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// maxValue is the longest parameter or build argument that a release stores, in bytes.
// A longer one is stored as its digest.
const maxValue = 256

// Record returns how a run produced an image, which is empty for a release of artifacts alone.
// agentName returns the name of an agent.
func Record(r *ci.Run, image string, agentName func(ci.AgentID) string) *service.Provenance {
	p := &service.Provenance{
		Run: r.ID, Source: r.Source, Trust: r.Trust, Linked: r.Trigger != nil,
		Workflow: r.Workflow.Name, Event: string(r.Event()), Params: bounded(r.Params),
		StartedAt: r.CreatedAt, FinishedAt: r.FinishedAt,
	}
	if r.Trigger != nil {
		p.File = r.Trigger.File
	}
	step, at := producer(r, image)
	if step == nil {
		return p
	}
	p.Step, p.Agent, p.Params = step.ID, agentName(at.Agent), bounded(expr.Params(r, step.ID))
	p.StartedAt, p.FinishedAt = at.StartedAt, at.FinishedAt
	if step.Build == nil {
		p.StepImage = at.ImageDigest
		return p
	}
	// The step has run, so its templates render.
	if rendered, err := expr.RenderStep(r, step); err == nil {
		b := rendered.Build
		p.Build = &service.BuildInputs{
			Context: b.Context, Dockerfile: b.Dockerfile, Target: b.Target, Args: bounded(b.Args), Secrets: b.Secrets,
			Bases: strings.FieldsFunc(r.Step(step.ID).Outputs[ci.BuildOutputBases], func(c rune) bool { return c == ',' }),
		}
		addPlatformBuilds(p, r, b.Images, agentName)
	}
	return p
}

// addPlatformBuilds records the builds behind an index, which began with the first of them.
func addPlatformBuilds(p *service.Provenance, r *ci.Run, images []ci.PlatformImage, agentName func(ci.AgentID) string) {
	for _, image := range images {
		s := r.Step(image.Step)
		at := s.Attempt(s.Result)
		if at == nil {
			continue
		}
		p.Build.Images = append(p.Build.Images, service.PlatformBuild{
			Platform: image.Platform, Image: image.Outputs[ci.BuildOutputRef], Agent: agentName(at.Agent),
		})
		if at.StartedAt.Before(p.StartedAt) {
			p.StartedAt = at.StartedAt
		}
	}
}

// producer returns the passed step that reported the image as an output, and its attempt.
// A build step takes precedence over a script that repeats its output.
func producer(r *ci.Run, image string) (step *ci.Step, at *ci.Attempt) {
	for _, s := range r.Steps {
		result, def := s.Attempt(s.Result), r.Workflow.Step(s.ID)
		if s.State != ci.StepPassed || result == nil || image == "" {
			continue
		}
		if def.Build != nil && s.Outputs[ci.BuildOutputRef] == image {
			return def, result
		}
		for _, value := range s.Outputs {
			if step == nil && def.Build == nil && strings.TrimSpace(value) == image {
				step, at = def, result
			}
		}
	}
	return step, at
}

func bounded(values map[string]string) map[string]string {
	if len(values) == 0 {
		return nil
	}
	out := make(map[string]string, len(values))
	for name, value := range values {
		if len(value) > maxValue {
			value = fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(value)))
		}
		out[name] = value
	}
	return out
}
