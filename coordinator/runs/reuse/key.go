package reuse

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/runs/stepenv"
)

// keyVersion must change with anything that makes equal inputs give a step another view, such as a variable that is no longer withheld.
const keyVersion = "1"

// inputs is everything that a step can see, apart from its caches and the network.
type inputs struct {
	step        *ci.Step // rendered, with the services that start
	variables   map[string]string
	secrets     map[string]string // the identity of each version, by name
	environment stepenv.Parts
	artifacts   map[string]*logpath.Manifest
	files       []File
}

// parts maps a description of each input, such as "variable CI", to a text that changes with it.
func (in *inputs) parts() map[string]string {
	parts := definition(in.step)
	for name, value := range in.variables {
		parts["variable "+name] = value
	}
	for name, version := range in.secrets {
		parts[stepenv.SecretPrefix+name] = version
	}
	maps.Copy(parts, in.environment)
	// The entry has the platform, so that a failure on any host that can run the step hides an earlier pass.
	delete(parts, stepenv.Platform)
	for step, m := range in.artifacts {
		parts["the input from step "+step] = restored(m)
	}
	return parts
}

// notInDefinition lists the fields of ci.Step that cannot change what an attempt does, or that other parts cover.
// Any other field is in the key, so a new one can cause a miss but never a wrong hit.
var notInDefinition = []string{
	"Name", "Line", "Needs", "If", "Skip", "IfChanged", "Priority", "NoManualRetry", "Upload", "Provides", "Variant",
	"QueueTimeout", "Retry", "SoftFail", "OnDisconnect", "LostAfter", "Pull", "Image", "Env", "Withheld", "ToolCache",
	"Status", "AllowFailure", "Annotates", "UsesPlatform",
}

// fileKeys has the keys of a workflow file that are not the name of their field in lower case.
var fileKeys = map[string]string{
	"Caches": "cache", "CancelSignal": "cancel.signal", "CancelGrace": "cancel.grace", "RegistryAuth": "registry_auth",
	"Artifacts": "artifacts or tests", "SilenceTimeout": "silence_timeout",
}

func definition(rendered *ci.Step) map[string]string {
	step := *rendered
	step.Caches = nil
	for _, c := range rendered.Caches { // the content of a cache is not in the key, so its name need not be
		step.Caches = append(step.Caches, ci.CacheSpec{Path: c.Path})
	}
	step.Services = slices.Clone(step.Services)
	for i := range step.Services {
		step.Services[i].Image = ""
	}
	parts := map[string]string{}
	for field, value := range reflect.ValueOf(step).Fields() {
		if value.IsZero() || slices.Contains(notInDefinition, field.Name) {
			continue
		}
		name, renamed := fileKeys[field.Name]
		if !renamed {
			name = strings.ToLower(field.Name)
		}
		parts["the key "+name] = string(encode(value.Interface()))
	}
	return parts
}

// restored describes what a manifest puts into a workspace. Test reports are not restored, and differ in every run.
func restored(m *logpath.Manifest) string {
	var lines []string
	for _, f := range m.Files {
		spec := ci.ArtifactSpec{Name: strings.TrimSuffix(f.Path, "/"+f.Source)}
		if f.Source == "" || spec.Report() == "" {
			lines = append(lines, fmt.Sprintf("%q %q %o %s", f.Path, f.Source, f.Mode, f.SHA256))
		}
	}
	for _, link := range m.Links {
		lines = append(lines, fmt.Sprintf("%q %q", link.Path, link.Target))
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// signer computes digests with a secret of the cluster. Agents can read the bucket, and must
// neither guess the value of a variable from its digest nor write an entry.
type signer []byte

func (s signer) sum(texts ...string) string {
	mac := hmac.New(sha256.New, s)
	for _, text := range texts {
		_, _ = fmt.Fprintf(mac, "%d:%s", len(text), text) // never fails
	}
	return hex.EncodeToString(mac.Sum(nil))
}

// key returns the digest of all inputs.
func (in *inputs) key(s signer) string {
	parts := in.parts()
	texts := []string{keyVersion}
	for _, name := range slices.Sorted(maps.Keys(parts)) {
		texts = append(texts, name, parts[name])
	}
	tree := sha256.New()
	for _, f := range in.files {
		_, _ = fmt.Fprintf(tree, "%s\x00%s\x00", f.Path, f.Content) // never fails
	}
	return s.sum(append(texts, string(tree.Sum(nil)))...)
}
