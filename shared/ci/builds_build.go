package ci

import (
	"maps"
	"slices"
	"strconv"
	"strings"
)

// RegistryHost is the name of the cluster's registry in image references. It is the same on
// every host, and agents translate it to their loopback endpoint.
const RegistryHost = "registry.slipway.internal"

// The outputs of a build step.
const (
	// BuildOutputRef is the image by digest, as RegistryHost/TENANT/NAME@sha256:HEX.
	BuildOutputRef = "ref"
	// BuildOutputPorts lists the TCP ports that the image exposes, ascending and separated by commas.
	BuildOutputPorts = "ports"
	// BuildOutputBases lists the images that the build read, as NAME@sha256:HEX, separated by commas.
	BuildOutputBases = "bases"
)

// Build makes a step build a container image and push it to the cluster's registry.
type Build struct {
	// Name is the repository below the tenant's namespace.
	Name       string
	Context    string            // directory in the workspace; template
	Dockerfile string            `json:",omitempty"` // relative to Context; template; empty is Dockerfile
	Target     string            `json:",omitempty"` // template
	Args       map[string]string `json:",omitempty"` // template values
	// Secrets names the secrets that RUN --mount=type=secret can read. Step.Secrets delivers them.
	Secrets []string `json:",omitempty"`
	// Push lists the repositories that also receive the image, with an optional tag.
	Push []string `json:",omitempty"` // templates
	// GeneratedDockerfile and GeneratedIgnore are texts that stand in for the Dockerfile and the
	// .dockerignore of a source that has none. No workflow key sets them.
	GeneratedDockerfile string `json:",omitempty"`
	GeneratedIgnore     string `json:",omitempty"`
	// Sources, if set, are the only files that the build sees, as patterns from the root of the workspace.
	// The key `sources` of a service file sets them.
	Sources []string `json:",omitempty"`

	// Platforms is the key platforms. The parser adds a step for each of them, which has Platform instead. The step
	// of the file then builds nothing: it pushes an index of Images.
	Platforms []string        `json:",omitempty"`
	Platform  string          `json:",omitempty"`
	Images    []PlatformImage `json:",omitempty"`
}

// PlatformImage is one image of an index, and the step that builds it.
type PlatformImage struct {
	Platform string
	Step     string
	// Outputs are those of that step. Rendering sets them if it has passed.
	Outputs map[string]string `json:",omitempty"`
}

// PushesIndex reports whether the step combines the images of other steps. b may be nil.
func (b *Build) PushesIndex() bool { return b != nil && len(b.Images) > 0 }

// WithPlatformSteps returns ids, with the steps that build the images of each index among them.
func (w *Workflow) WithPlatformSteps(ids []string) []string {
	all := slices.Clone(ids)
	for i := range w.Steps {
		s := &w.Steps[i]
		if !s.Build.PushesIndex() || !slices.Contains(ids, s.ID) {
			continue
		}
		for _, image := range s.Build.Images {
			if !slices.Contains(all, image.Step) {
				all = append(all, image.Step)
			}
		}
	}
	return all
}

// Templates returns the values of the build that may hold ${{ }}. b may be nil.
func (b *Build) Templates() []string {
	if b == nil {
		return nil
	}
	return slices.Concat([]string{b.Context, b.Dockerfile, b.Target}, slices.Sorted(maps.Values(b.Args)), b.Push)
}

// BuildSecretEnv returns the variable that holds the path of the file of Build.Secrets[i].
func BuildSecretEnv(i int) string { return "SLIPWAY_BUILD_SECRET_" + strconv.Itoa(i) }

// SetBuild makes s a build step. It declares the build's secrets and outputs, and resets the
// fields that describe a script and its container.
func (s *Step) SetBuild(b *Build) {
	s.Build, s.Executor, s.Image, s.Pull, s.Shell = b, ExecutorDocker, "", PullIfNotPresent, nil
	s.Docker, s.PrivateEngine, s.Network, s.Completion, s.S3 = DockerNone, false, NetworkBridge, CompletionAuto, false
	s.Secrets, s.IDTokens, s.Services = nil, nil, nil
	for i, name := range b.Secrets {
		s.Secrets = append(s.Secrets, SecretRef{Name: name, Env: BuildSecretEnv(i), File: true})
	}
	s.Outputs = map[string]string{BuildOutputRef: BuildOutputRef, BuildOutputPorts: BuildOutputPorts, BuildOutputBases: BuildOutputBases}
}

// ClusterImage splits a reference to the cluster's registry into its tenant and the rest, which
// is the repository with its tag or digest. It reports false for any other reference.
func ClusterImage(ref string) (tenant TenantID, rest string, ok bool) {
	path, ok := strings.CutPrefix(ref, RegistryHost+"/")
	if !ok {
		return "", "", false
	}
	first, rest, _ := strings.Cut(path, "/")
	return TenantID(first), rest, true
}

// Headers with which an agent tells a coordinator whom a registry request is for. A request
// has exactly one of them.
const (
	// HeaderRegistryAttempt holds the ID of an attempt that the agent runs.
	HeaderRegistryAttempt = "Slipway-Registry-Attempt"
	// HeaderRegistryTenant holds the tenant for whose hosted service the agent pulls.
	HeaderRegistryTenant = "Slipway-Registry-Tenant"
)

// usesClusterImage reports whether a rendered step or one of its services runs an image of the cluster's registry.
func (s *Step) usesClusterImage() bool {
	inCluster := func(ref string) bool { return strings.HasPrefix(ref, RegistryHost+"/") }
	return inCluster(s.Image) || slices.ContainsFunc(s.Services, func(svc StepService) bool { return inCluster(svc.Image) })
}
