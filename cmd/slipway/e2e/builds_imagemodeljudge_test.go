//go:build e2e

package e2e

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"

	"github.com/slipway-ci/slipway/cmd/slipway/e2e/internal/imagemodel"
)

var (
	stampInLog     = regexp.MustCompile(`(?m)^(` + imagemodel.StampDir + `/\S+):(\S+)$`)
	pushInLog      = regexp.MustCompile(`(?m)^(\S+): digest: (sha256:[0-9a-f]{64})`)
	refusalInLog   = regexp.MustCompile(`slipway: .*(platform|attestations)`)
	otherBaseInLog = regexp.MustCompile(`slipway: the build has taken \S+ from its registry`)
)

// judge compares a finished run with its plan. It reports the first difference, from which the later ones may follow.
func (m *imageModel) judge(r *imageRun) {
	run := m.show(r.id)
	for _, planned := range r.Steps {
		steps := slices.DeleteFunc(slices.Clone(run.Steps), func(s stepJSON) bool {
			return s.ID != planned.ID && !strings.HasPrefix(s.ID, planned.ID+"-")
		})
		if len(steps) != max(planned.Shards, 1) {
			m.t.Fatalf("run %s lacks step %s: %s", r.Name, planned.ID, run.states())
		}
		for _, step := range steps {
			if !m.judgeStep(r, planned, step) {
				return
			}
		}
	}
	if run.State != "passed" {
		m.t.Errorf("run %s has %s: %s", r.Name, run.State, run.states())
	}
}

// judgeStep reports whether the step has passed as planned.
func (m *imageModel) judgeStep(r *imageRun, planned *imagemodel.Step, step stepJSON) bool {
	log := m.currentLog(r.id, step.ID)
	report := func(op *imagemodel.Op, problem string) {
		m.t.Errorf("%s %s\nit depends on:\n%s--- log of %s/%s\n%s", op.ID, problem, op.History(), r.id, step.ID, log)
	}
	passed := step.State == "passed"
	for _, op := range planned.Ops {
		output, finished := op.Output(log)
		if !finished && !passed {
			if !r.isExplainedBy(output + step.Message) {
				report(op, fmt.Sprintf("has not passed: %s %s %s", step.State, step.Reason, step.Message))
			}
			return false
		}
		problem := m.compare(r, op, output)
		if problem != "" {
			report(op, problem)
			return false
		}
		for _, kind := range op.Kinds {
			m.covered[kind]++
		}
	}
	if !passed {
		m.t.Errorf("step %s of run %s has %s after its last command: %s\n%s", step.ID, r.Name, step.State, step.Message, log)
	}
	return passed
}

// compare returns how a finished operation differs from its prediction, or "".
func (m *imageModel) compare(r *imageRun, op *imagemodel.Op, output string) string {
	seen := imagemodel.Files(submatches(stampInLog, output))
	if op.Unpinnable && len(seen) == 0 && (otherBaseInLog.MatchString(output) || r.isExplainedBy(output)) {
		return ""
	}
	if !maps.Equal(seen, op.Sees) {
		return fmt.Sprintf("has run another image:\n  got %v\nalone %v", seen, op.Sees)
	}
	if op.Refused {
		return m.compareRefusal(r, op, output)
	}
	digests := submatches(pushInLog, output)
	for _, push := range op.Pushes {
		name := push.Repository + ":" + push.Tag
		if push.Shared {
			name = push.Repository + "@" + digests[push.Tag]
		}
		delete(digests, push.Tag)
		pushed, attested, err := m.readStamps(name)
		if err != nil {
			return fmt.Sprintf("has not pushed %s: %v", name, err)
		}
		if !maps.EqualFunc(pushed, push.Image, maps.Equal) {
			return fmt.Sprintf("has pushed another image as %s:\n  got %v\nalone %v", name, pushed, push.Image)
		}
		if !push.Provenance.Allows(attested) {
			return fmt.Sprintf("has pushed %s with attestations: %t; its provenance is %q", name, attested, push.Provenance)
		}
	}
	if len(digests) > 0 {
		return fmt.Sprintf("has pushed the tags of other runs: %v", digests)
	}
	return ""
}

func (m *imageModel) compareRefusal(r *imageRun, op *imagemodel.Op, output string) string {
	if !refusalInLog.MatchString(output) && !r.isExplainedBy(output) {
		return "has failed without naming what its engine lacks"
	}
	for _, push := range op.Pushes {
		if push.Shared {
			continue
		}
		_, err := m.platformImages(push.Repository + ":" + push.Tag)
		answer, answered := errors.AsType[*transport.Error](err)
		if !answered || answer.StatusCode != http.StatusNotFound {
			return fmt.Sprintf("has failed, but the tag %s is not absent (%v)", push.Tag, err)
		}
	}
	return ""
}

// submatches maps the first group of each match to the second.
func submatches(pattern *regexp.Regexp, text string) map[string]string {
	found := map[string]string{}
	for _, match := range pattern.FindAllStringSubmatch(text, -1) {
		found[match[1]] = match[2]
	}
	return found
}

// readStamps reads all platforms of one of the tenant's images from the registry.
func (f *fleet) readStamps(name string) (stamps imagemodel.Image, attested bool, _ error) {
	images, err := f.platformImages(name)
	if err != nil {
		return nil, false, err
	}
	stamps = imagemodel.Image{}
	for _, image := range images {
		config, err := image.ConfigFile()
		if err != nil {
			return nil, false, err
		}
		if config.OS == "unknown" {
			attested = true
			continue
		}
		files, err := unpackImage(image)
		if err != nil {
			return nil, false, err
		}
		stamps[config.Architecture] = imagemodel.Files{}
		for path, file := range files {
			if strings.HasPrefix(path, imagemodel.StampDir+"/") && file.content != "" {
				stamps[config.Architecture][path] = strings.TrimSpace(file.content)
			}
		}
	}
	return stamps, attested, nil
}

// platformImages returns the members of an index, or else the image itself.
func (f *fleet) platformImages(name string) ([]v1.Image, error) {
	if strings.HasSuffix(name, "@") {
		return nil, errors.New("the log has no digest")
	}
	root, err := remote.Get(imageRef(f.t, f.apiHost()+"/default/"+name), registryLogin(f.token))
	if err != nil {
		return nil, err
	}
	if !root.MediaType.IsIndex() {
		image, err := root.Image()
		return []v1.Image{image}, err
	}
	index, err := root.ImageIndex()
	if err != nil {
		return nil, err
	}
	manifest, err := index.IndexManifest()
	if err != nil {
		return nil, err
	}
	var images []v1.Image
	for _, member := range manifest.Manifests {
		image, err := index.Image(member.Digest)
		if err != nil {
			return nil, err
		}
		images = append(images, image)
	}
	return images, nil
}
