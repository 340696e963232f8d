// Package buildjob is the contract between an agent and the builder that it runs for a build step.
package buildjob

import (
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Verb is the hidden subcommand of the builder. Its only argument is the path of a Job in JSON.
const Verb = "build-step"

// ExitBaseUnavailable is the builder's exit code if the registry of a base image is unavailable. No
// instruction has run, so another host may try.
const ExitBaseUnavailable = 75

// BaseRecords is the repository on an engine whose tags record the last digest of each base image.
const BaseRecords = "slipway.invalid/base"

// Job is one build. Its paths are those inside the builder's container.
type Job struct {
	Build   ci.Build // rendered
	Tenant  ci.TenantID
	Attempt ci.AttemptID
	Trust   ci.Trust
	// Partition separates the cache mounts of one trust level.
	Partition string
	// NoCache runs every instruction, and replaces the layer caches of the trust level with the result.
	NoCache bool

	Workspace string
	// Inputs has the paths in the workspace that were restored from other steps. Build.Sources does not hide them.
	Inputs []string
	// HasSecretFiles means that earlier steps may have left a secret in the workspace.
	HasSecretFiles bool
	// Uploaded is set if the workspace holds a user's work tree, not a checkout.
	Uploaded bool
	// Report is the file for the step's final report.
	Report string
	// Socket is the Docker engine's.
	Socket string
	// PrivateEngine is set if that engine is the tenant's, not the host's.
	PrivateEngine bool
	// RegistrySocket serves the cluster's registry to the builder itself, which has no network.
	RegistrySocket string
	// Registry is the name under which the engine reaches the cluster's registry.
	Registry string
	Logins   []ci.RegistryLogin
	// RunImages has the digests of the names that earlier steps have pushed or pulled, by their full names. The
	// digest is empty for an image that they have only built, which the engine has under that name.
	RunImages map[string]string `json:",omitempty"`
	// Secrets maps the names of the build's secrets to files.
	Secrets map[string]string
	// Proxies holds the proxy variables, which are default build arguments.
	Proxies map[string]string
	// HostProxy is the host's proxy with its password, which Proxies lacks.
	HostProxy string
	// CABundle has the roots that RUN instructions trust, if the host has a private CA.
	CABundle []byte
	// Outbound is set if the builder itself connects to other registries.
	Outbound *Outbound `json:",omitempty"`
}

// PushLog is the file beside Job.Report in which the builder lists its pushes in JSON, also if a later one fails.
const PushLog = "pushes.json"

// Push is a target of build.push that has got the image.
type Push struct {
	Name, Digest string
	// Ref is the same image in the cluster's registry, by digest.
	Ref string
}

// Outbound is how a builder reaches other registries. An engine cannot push an index of images that it does not have.
type Outbound struct {
	Roots   []byte // PEM
	Proxy   string
	NoProxy string
}

// NeedsOutbound reports whether a rendered build pushes an index to another registry than the cluster's.
func NeedsOutbound(b *ci.Build, trust ci.Trust) bool {
	isExternal := func(target string) bool { return !strings.HasPrefix(target, ci.RegistryHost+"/") }
	return b.PushesIndex() && trust != ci.TrustUntrusted && slices.ContainsFunc(b.Push, isExternal)
}

// uniqueMark separates a tag from the suffix that UniqueTag adds.
const uniqueMark = "__slipway_"

// UniqueTag returns a tag that only one attempt uses on its engine, and that the agent's registry
// endpoint stores as tag. An engine can push only by tag, and concurrent builds would move a shared one.
func UniqueTag(tag string, attempt ci.AttemptID) string { return tag + uniqueMark + string(attempt) }

// StoredTag reverses UniqueTag, and returns any other tag unchanged.
func StoredTag(tag string) string {
	if i := strings.LastIndex(tag, uniqueMark); i > 0 {
		return tag[:i]
	}
	return tag
}
