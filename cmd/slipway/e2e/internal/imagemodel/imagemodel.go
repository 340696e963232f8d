// Package imagemodel generates workflows that use a few image names, and predicts what each run sees and pushes when it is
// alone. It shares no code with the agent: its rules are Docker's own, and those of docs/ci/images.md.
package imagemodel

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// StampDir has the files by which images differ. Each build adds one, whose content names the build and the platform.
const StampDir = "/stamps"

// The architectures of images. All hosts are Native.
const (
	Native  = "amd64"
	Foreign = "arm64"
)

// Host is an agent with an engine of its own.
type Host struct {
	Name string
	// Containerd is false for the classic image store.
	Containerd bool
}

// Files maps the paths below StampDir to their contents.
type Files map[string]string

// Image has the files of each architecture.
type Image map[string]Files

func (i Image) String() string {
	var parts []string
	for _, arch := range slices.Sorted(maps.Keys(i)) {
		parts = append(parts, fmt.Sprint(arch, " ", i[arch]))
	}
	return strings.Join(parts, ", ")
}

// Stamp returns the content of a build's file.
func Stamp(build, arch string) string { return build + "-for-" + arch }

func stamped(build string, archs ...string) Image {
	image := Image{}
	for _, arch := range archs {
		image[arch] = Files{StampDir + "/" + build: Stamp(build, arch)}
	}
	return image
}

// Published returns the images that the tenant's registry has before the first run. No run pushes their tags.
func Published() map[string]Image {
	return map[string]Image{"base:1": stamped("base", Native), "multi:1": stamped("multi", Native, Foreign)}
}

// Archived returns the image that a run's archive file has under the name ArchivedName.
func Archived(run string) Image { return stamped(run+"-archive", Native) }

// The files that the test must add to each run's repository.
const (
	// BusyboxFile is a static BusyBox. Every image has it as /busybox.
	BusyboxFile = "busybox"
	// BulkFile is a tar archive with so many files that an engine needs seconds to unpack them.
	BulkFile = "bulk.tar"
	// ArchiveFile is the input of a docker load.
	ArchiveFile = "archive.tar"
	// ArchivedName is the name in ArchiveFile.
	ArchivedName = "lib:latest"
)

// Push is a tag that an operation writes in the tenant's registry.
type Push struct {
	Repository, Tag string
	// Shared means that other runs write the tag too, so only the reported digest identifies the image.
	Shared     bool
	Image      Image
	Provenance Provenance
}

// Provenance says whether an image has a manifest with an attestation.
type Provenance string

// Buildx adds a provenance by default if the engine can store one. The same run alone on the classic store would have none, so
// that one becomes optional there.
const (
	NoProvenance        Provenance = ""
	RequestedProvenance Provenance = "requested"
	DefaultProvenance   Provenance = "default"
	OptionalProvenance  Provenance = "optional"
)

// Allows reports whether a pushed image may be attested, or not attested.
func (p Provenance) Allows(attested bool) bool {
	return p == OptionalProvenance || attested == (p != NoProvenance)
}

// on returns the provenance of an image that a command on a host has tagged, saved or pushed.
func (p Provenance) on(h Host) Provenance {
	if p == DefaultProvenance && !h.Containerd {
		return OptionalProvenance
	}
	return p
}

// Op is one command of a script, or a step without a script.
type Op struct {
	ID      string
	Command string
	// Kinds are the elements of Kinds that the operation covers.
	Kinds []string
	// Sees has the files that the command prints, if it runs a container.
	Sees   Files
	Pushes []Push
	// Refused means that the engine cannot hold all of the image. The command must fail, say so, and write none of Pushes.
	Refused bool
	// Unpinnable means that the command's builder asks the registry for a base, and cannot be told the digest. Instead of
	// printing Sees, the command may say that it has taken another image. The script continues either way.
	Unpinnable bool

	step  *Step
	order int
	needs []*Op // the operations that have set the names that it reads
}

// History returns the commands on which the operation's result depends, ending with its own.
func (o *Op) History() string {
	ops := []*Op{o}
	for i := 0; i < len(ops); i++ {
		for _, needed := range ops[i].needs {
			if !slices.Contains(ops, needed) {
				ops = append(ops, needed)
			}
		}
	}
	slices.SortFunc(ops, func(a, b *Op) int { return a.order - b.order })
	var text strings.Builder
	for _, op := range ops {
		fmt.Fprintf(&text, "  %s, step %s (%s on %s): %s\n", op.ID, op.step.ID, op.step.Mode, op.step.Host.Name, op.Command)
	}
	return text.String()
}

// Mode is how a step uses Docker.
type Mode string

// The modes of steps. Only the first two have scripts.
const (
	ModeHost      Mode = "docker: host"
	ModePrivate   Mode = "docker: private"
	ModeBuild     Mode = "build step"
	ModeContainer Mode = "step's image"
)

// Step is an entry of a workflow.
type Step struct {
	ID     string
	Host   Host
	Mode   Mode
	Shards int
	Ops    []*Op

	keys string // the YAML of a step without a script
}

// Fault is what the test does while a run waits at its step PauseStep.
type Fault string

// The faults. A run may fail only through one of them.
const (
	// FaultRemoval is an operator who deletes the images with the run's RunLabel from the hosts' engines.
	FaultRemoval Fault = "images removed by an operator"
	// FaultOutage makes the registry's storage fail for some seconds, which concurrent runs notice too.
	FaultOutage Fault = "registry outage"
)

// Run is a workflow with its repository.
type Run struct {
	Name  string
	Steps []*Step
	Fault Fault // may be empty
	// Files are the Dockerfiles, stamps and Compose files.
	Files map[string]string
}

// Round is a set of concurrent runs. Their first steps share a host's engine, and start together.
type Round struct {
	Runs          []*Run
	SlowTransfers bool
}
