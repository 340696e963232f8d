package spec

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
)

var uploadKeys = keySet{what: "an upload", known: words(`defaults steps`)}

// Extension is a workflow with the steps of one upload.
type Extension struct {
	Workflow *ci.Workflow
	Added    []string // the ids of the uploaded steps
	Warnings Problems
}

// ParseUpload returns w with the dynamic steps that its step uploader has sent. They wait for the uploader, and the
// steps that wait for the uploader also wait for them. It returns w itself, without warnings, when w has this upload already.
func ParseUpload(w *ci.Workflow, uploader string, src []byte, opt Options) (Extension, error) {
	from := w.Step(uploader)
	if from == nil {
		return Extension{}, ci.Errorf(ci.NotFound, "the workflow has no step %q", uploader)
	}
	if w.Actions != nil {
		return Extension{}, ci.Errorf(ci.Invalid, "a job of a GitHub Actions workflow cannot upload steps; compute a matrix with fromJSON")
	}
	sum := sha256.Sum256(src)
	digest := hex.EncodeToString(sum[:])
	if from.Upload != nil && from.Upload.Digest == digest {
		return Extension{Workflow: w, Added: from.Upload.Steps}, nil
	}
	if from.Upload != nil {
		return Extension{}, ci.Errorf(ci.Conflict, "an earlier attempt of step %s uploaded other steps, and steps cannot be replaced; start a new run", uploader)
	}
	upload, problems := parseWith(src, opt, func(p *parser, root *yaml.Node) { p.upload(root, w, from) })
	if upload == nil {
		return Extension{}, ci.Errorf(ci.Invalid, "%s", ci.Cut(problems.Errors().Error(), MaxDescription))
	}
	var added []string
	for i := range upload.Steps {
		s := &upload.Steps[i]
		s.Finally, s.Needs = from.Finally, append(slices.Clip(s.Needs), uploader)
		added = append(added, s.ID)
	}
	grown, needs := *w, 0
	grown.Steps = slices.Concat(w.Steps, upload.Steps)
	for i := range grown.Steps {
		s := &grown.Steps[i]
		if i < len(w.Steps) && slices.Contains(s.Needs, uploader) {
			s.Needs = slices.Concat(s.Needs, added)
		}
		if slices.Contains(s.AllowFailure, uploader) {
			s.AllowFailure = slices.Concat(s.AllowFailure, added)
		}
		if needs += len(s.Needs); needs > maxNeeds {
			return Extension{}, ci.Errorf(ci.Invalid, "the steps would wait for each other in more than %d ways", maxNeeds)
		}
	}
	grown.Step(uploader).Upload = &ci.Upload{Digest: digest, Steps: added}
	return Extension{Workflow: &grown, Added: added, Warnings: problems}, nil
}

// upload reads a list of steps, or a mapping with steps and defaults, into p.w.
func (p *parser) upload(root *yaml.Node, w *ci.Workflow, from *ci.Step) {
	p.w.Params, p.w.Env, p.idPrefix = w.Params, w.Env, from.ID
	p.defaults, p.extended = baseStep(), w
	d := &p.defaults
	d.Image, d.Executor, d.Pull, d.Queue, d.Tags = from.Image, from.Executor, from.Pull, from.Queue, from.Tags
	d.Checkout, d.Timeout, d.Priority = from.Checkout, from.Timeout, from.Priority
	d.User = from.User
	d.Workspace = from.Workspace
	d.IncrementalPaths = from.IncrementalPaths
	list := root
	if root.Kind != yaml.SequenceNode {
		m := p.mapping(root, uploadKeys)
		if v := m.at("defaults"); v != nil {
			p.stepDefaults(v)
		}
		if list = m.at("steps"); list == nil {
			p.errorf(root, codeMissing, "write steps: [] to add none", "the upload has no steps")
			return
		}
	}
	items, _ := p.items(list, "steps")
	p.stepList(items, false)
	if len(w.Steps)+len(p.w.Steps) > MaxSteps {
		p.errorf(list, codeLimit, "", "the run would have more than %d steps", MaxSteps)
		return
	}
	taken := map[string]bool{}
	for _, id := range selectable(w) {
		taken[id] = true
	}
	for i := range p.w.Steps {
		for _, id := range []string{p.w.Steps[i].ID, p.w.Steps[i].Group()} {
			if taken[id] {
				p.errorf(p.steps[i].node, codeDuplicate, "give it another id", "the run has a step %s already", id)
			}
		}
		if p.steps[i].m.has("if_changed") {
			p.errorf(p.steps[i].m.keys["if_changed"], codeValue, "upload only the steps that should run", "an uploaded step cannot have if_changed")
		}
	}
	p.graph()
	p.lint()
}
