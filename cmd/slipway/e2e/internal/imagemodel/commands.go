package imagemodel

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// printStamps is the command of a container. It prints PATH:CONTENT for each stamp.
const printStamps = "/busybox grep -r . " + StampDir

// possibleOps returns the operations that the run's names and the step's engine allow.
func (b *runBuilder) possibleOps() map[string]func() {
	ops := map[string]func(){
		kindPull:      func() { b.pull(nameBase, Native) },
		kindPullIndex: b.pullIndex,
		kindLoad:      b.loadArchive,
		kindPrune:     b.prune,
	}
	for _, client := range []string{kindClassic, kindBuildKit, kindBuildx, kindCompose} {
		ops[client] = func() { b.randomBuild(client) }
	}
	ops[kindMultiStage] = b.multiStageBuild
	if b.step.Host.Containerd {
		ops[kindTwoPlatforms] = b.twoPlatformBuild
	}
	withName := func(kind string, names []string, op func(string)) {
		if len(names) > 0 {
			ops[kind] = func() { op(b.pick(names)) }
		}
	}
	present := b.namesWhere(isPresent)
	withName(kindTag, present, func(name string) { b.tag(name, b.pick(without(writable, name))) })
	withName(kindSave, b.namesWhere(isPresent, b.isSavable), b.saveAndLoad)
	withName(kindPush, present, b.publish)
	withName(kindPushShared, present, b.pushShared)
	withName(kindRefusal, b.namesWhere(isPresent, b.exceedsEngine), func(name string) {
		if rarest(b.generator, kindRefusal, []string{kindPush, kindSave}) == kindSave {
			b.saveAndLoad(name)
		} else {
			b.publish(name)
		}
	})
	withName(kindRemove, present, b.remove)
	withName(kindRun, b.namesWhere(isRunnable), func(name string) { b.runContainer(name) })
	withName(kindRunListed, b.namesWhere(isListable), b.runListed)
	if len(b.allTags) == 0 {
		withName(kindPushAll, b.namesWhere(isPresent, b.fitsHere), b.pushAll)
	}
	// The first step keeps its names, so that later steps have some to move.
	if len(b.run.Steps) > 1 {
		ops[kindPruneAll] = b.pruneAll
	}
	return ops
}

func without(names []string, name string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(other string) bool { return other == name })
}

func (b *runBuilder) fitsHere(_ string, bound *binding) bool { return bound.fits(b.step.Host) }

func (b *runBuilder) exceedsEngine(_ string, bound *binding) bool { return !bound.fits(b.step.Host) }

// isSavable is false for a foreign platform of an index on the containerd store, whose save fails without Slipway too.
func (b *runBuilder) isSavable(name string, bound *binding) bool {
	return !b.step.Host.Containerd || isRunnable(name, bound)
}

// pullIndex gets the same platform throughout a run. After two different pulls, Docker's stores disagree about the name.
func (b *runBuilder) pullIndex() {
	if b.pulledArch == "" {
		b.pulledArch = rarest(b.generator, kindPullIndex, []string{Native, Foreign})
	}
	b.pull(nameMulti, b.pulledArch)
}

func (b *runBuilder) pull(name, arch string) {
	op := b.addOp(kindPull)
	if name == nameMulti {
		op.cover(kindPullIndex)
	}
	op.Command = "docker pull -q " + name
	if arch != Native {
		op.cover(kindPullForeign)
		op.Command += " --platform linux/" + arch
	}
	files := Published()[strings.TrimPrefix(name, registryPrefix)][arch]
	b.names[name] = &binding{image: Image{arch: files}, origin: kindFromPulled, setBy: []*Op{op}}
}

func (b *runBuilder) loadArchive() {
	op := b.addOp(kindLoad)
	op.Command = "docker load -qi " + ArchiveFile
	b.names[nameLib] = &binding{image: Archived(b.run.Name), origin: kindFromLoaded, setBy: []*Op{op}}
}

func (b *runBuilder) tag(source, target string) {
	op := b.addOp(kindTag, source)
	op.Command = fmt.Sprintf("docker tag %s %s", source, target)
	from := b.names[source]
	b.names[target] = &binding{image: from.image, provenance: from.provenance.on(b.step.Host), origin: kindFromBuilt, setBy: []*Op{op}}
}

// saveAndLoad removes the name in between, so that only the archive can restore it.
func (b *runBuilder) saveAndLoad(name string) {
	op := b.addOp(kindSave, name)
	saved := b.names[name]
	if !saved.fits(b.step.Host) {
		op.refuse("docker save -o /tmp/saved " + name)
		return
	}
	op.Command = fmt.Sprintf("docker save %[1]s | gzip -1 >/tmp/saved; docker rmi %[1]s; docker load -q </tmp/saved", name)
	b.names[name] = &binding{image: saved.image, provenance: saved.provenance.on(b.step.Host), origin: kindFromLoaded, setBy: []*Op{op}}
}

func (o *Op) refuse(command string) {
	o.cover(kindRefusal)
	o.Refused = true
	o.Command += "refused " + command
}

func (b *runBuilder) runContainer(name string) *Op {
	op := b.addOp(kindRun, name)
	op.Command = fmt.Sprintf("docker run --rm --network none %s %s", name, printStamps)
	op.Sees = b.names[name].image[Native]
	return op
}

func (b *runBuilder) runListed(name string) {
	op := b.runContainer(name)
	op.cover(kindRunListed)
	// A list omits a lost image, and only an inspection gives the cause.
	const command = `id=$(docker images -q %s); [ "$id" ] || { docker image inspect %[1]s; exit 1; }; docker run --rm --network none $id %s`
	op.Command = fmt.Sprintf(command, name, printStamps)
}

func (b *runBuilder) containerStep(name string) {
	b.beginStep(rarest(b.generator, kindStepImage, b.hosts), ModeContainer)
	b.step.keys = fmt.Sprintf("image: %q, checkout: false, command: [%s]", inCluster(name), strings.ReplaceAll(printStamps, " ", ", "))
	op := b.addOp(kindStepImage, name)
	op.Command = b.step.keys
	op.Sees = b.names[name].image[Native]
}

// push completes an operation with a push, and reports whether that succeeds.
func (b *runBuilder) push(op *Op, pushed *binding, to Push) bool {
	to.Image = pushed.image
	to.Provenance = pushed.provenance.on(b.step.Host)
	op.Pushes = append(op.Pushes, to)
	command := fmt.Sprintf("docker push %s%s:%s", registryPrefix, to.Repository, to.Tag)
	if !pushed.fits(b.step.Host) {
		op.refuse(command)
		return false
	}
	if len(pushed.image) > 1 {
		op.cover(kindPushBoth)
	}
	op.Command += command
	return true
}

// publish pushes an image under a tag that only this operation writes.
func (b *runBuilder) publish(name string) {
	op := b.addOp(kindPush, name)
	op.Command = fmt.Sprintf("docker tag %s %sout:%s; ", name, registryPrefix, op.ID)
	b.push(op, b.names[name], Push{Repository: "out", Tag: op.ID})
}

func (b *runBuilder) pushShared(name string) {
	if name != nameShared {
		b.tag(name, nameShared)
	}
	op := b.addOp(kindPushShared, nameShared)
	bound := b.names[nameShared]
	if !b.push(op, bound, Push{Repository: "api", Tag: "ci", Shared: true}) {
		return
	}
	bound.origin = kindFromPushed
	bound.provenance = bound.provenance.on(b.step.Host)
	bound.setBy = append(bound.setBy, op)
	if b.oneIn(2) {
		b.remove(nameShared)
	}
}

// pushAll must not push the tags that other runs have left in the repository on a host's engine.
func (b *runBuilder) pushAll(name string) {
	op := b.addOp(kindPushAll, name)
	pushed := b.names[name]
	b.allTags = []string{op.ID + "-x", op.ID + "-y"}
	for _, tag := range b.allTags {
		op.Command += fmt.Sprintf("docker tag %s %sall:%s; ", name, registryPrefix, tag)
		op.Pushes = append(op.Pushes, Push{Repository: "all", Tag: tag, Image: pushed.image, Provenance: pushed.provenance.on(b.step.Host)})
	}
	op.Command += "docker push --all-tags " + registryPrefix + "all"
}

func (b *runBuilder) remove(name string) {
	op := b.addOp(kindRemove, name)
	op.Command = "docker rmi " + name
	bound := b.names[name]
	if !isPushed(name, bound) || !isRunnable(name, bound) {
		delete(b.names, name)
		return
	}
	bound.removed = true
	bound.setBy = append(bound.setBy, op)
}

func (b *runBuilder) prune() {
	b.addOp(kindPrune).Command = "docker " + rarest(b.generator, kindPrune, []string{"image", "system"}) + " prune -f"
}

// pruneAll may delete the run's own names, so the run builds a new image.
func (b *runBuilder) pruneAll() {
	b.addOp(kindPruneAll).Command = "docker image prune -af"
	maps.DeleteFunc(b.names, func(_ string, bound *binding) bool { return !bound.removed })
	b.randomBuild(kindBuildx)
}
