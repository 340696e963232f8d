package imagemodel

import (
	"cmp"
	"fmt"
	"maps"
	"strings"
)

// commonStamp is the stamp of the builds that are identical in all runs.
const commonStamp = "common"

// recipe describes a build.
type recipe struct {
	client, name string
	// base is the last stage's, or empty for scratch. If source is set, an earlier stage reads that name.
	base, source string
	twoPlatforms bool
	slow         bool
	common       bool
}

// openingBuild lets the other runs' builds of one name end at different times, while the slow one is being unpacked.
func (b *runBuilder) openingBuild(slow bool) {
	op := b.build(recipe{client: kindBuildx, name: nameApp, slow: slow})
	if !slow {
		op.Command = fmt.Sprintf("sleep %.1f; %s", 4*b.random.Float64(), op.Command)
	}
}

// randomBase returns "" for scratch.
func (b *runBuilder) randomBase() string {
	byOrigin := map[string][]string{}
	var origins []string
	for _, name := range b.namesWhere(isRunnable) {
		origin := b.names[name].origin
		byOrigin[origin] = append(byOrigin[origin], name)
		origins = append(origins, origin)
	}
	if len(origins) == 0 {
		return ""
	}
	return b.pick(byOrigin[rarest(b.generator, "base", origins)])
}

func (b *runBuilder) randomBuild(client string) {
	r := recipe{client: client, name: b.pick(writable)}
	switch rarest(b.generator, "recipe", []string{"base 1", "base 2", "base 3", "base 4", "base 5", "base 6", kindCommonBuild, kindSlowUnpacking}) {
	case kindCommonBuild:
		r.common = true
	case kindSlowUnpacking:
		r.slow = true
	default:
		r.base = b.randomBase()
	}
	b.build(r)
}

func (b *runBuilder) multiStageBuild() {
	if len(b.namesWhere(isRunnable)) == 0 {
		b.pull(nameBase, Native)
	}
	client := rarest(b.generator, kindMultiStage, []string{kindClassic, kindBuildx})
	b.build(recipe{client: client, name: b.pick(writable), base: b.randomBase(), source: b.randomBase()})
}

func (b *runBuilder) twoPlatformBuild() {
	bases := b.namesWhere(func(_ string, bound *binding) bool { return len(bound.image) == 2 })
	name := b.pick(writable)
	b.build(recipe{client: kindBuildx, name: name, base: b.pick(append(bases, "")), twoPlatforms: true})
	if rarest(b.generator, kindPushBoth, []bool{true, false}) {
		b.publish(name)
	}
}

func (b *runBuilder) build(r recipe) *Op {
	op, image := b.addBuild(r)
	op.Unpinnable = b.isUnpinnable(r.client, r.base) || b.isUnpinnable(r.client, r.source)
	if op.Unpinnable {
		r.name = nameProbe
	}
	flags := fmt.Sprintf("--network none --build-arg R=$R -f %s.Dockerfile -t %s .", op.ID, r.name)
	provenance := NoProvenance
	switch r.client {
	case kindClassic:
		op.Command = "DOCKER_BUILDKIT=0 docker20 build " + flags
	case kindBuildKit:
		op.Command = "DOCKER_BUILDKIT=1 docker20 build " + flags
	case kindCompose:
		const service = `services: { image: { image: "%s", build: { dockerfile: %s.Dockerfile, network: none, args: { R: "$R" } } } }`
		b.run.Files[op.ID+".yaml"] = fmt.Sprintf(service, r.name, op.ID)
		op.Command = fmt.Sprintf("R=$R BUILDX_NO_DEFAULT_ATTESTATIONS=1 docker compose -f %s.yaml build", op.ID)
	default:
		if r.twoPlatforms {
			flags = fmt.Sprintf("--platform linux/%s,linux/%s %s", Native, Foreign, flags)
		}
		if b.step.Host.Containerd && !r.common {
			provenance = rarest(b.generator, "provenance", []Provenance{NoProvenance, RequestedProvenance, DefaultProvenance})
		}
		if provenance != DefaultProvenance {
			flags = fmt.Sprintf("--provenance=%t %s", provenance == RequestedProvenance, flags)
		}
		op.Command = "docker build " + flags
	}
	if op.Unpinnable {
		op.Command = fmt.Sprintf("if %s; then docker run --rm --network none %s %s; fi", op.Command, r.name, printStamps)
		op.Sees = image[Native]
	} else {
		b.names[r.name] = &binding{image: image, provenance: provenance, origin: kindFromBuilt, setBy: []*Op{op}}
	}
	op.Command += fmt.Sprintf(" # %s FROM %s", r.name, cmp.Or(strings.TrimSpace(r.source+" "+r.base), "scratch"))
	return op
}

// isUnpinnable reports whether a build looks a name up where other runs move it. Only Buildx on a current engine accepts a
// digest for a name that the run has removed. On the containerd store, Docker 20.10's BuildKit client even ignores local images.
func (b *runBuilder) isUnpinnable(client, name string) bool {
	switch {
	case isLocalName(name):
		return false
	case client == kindClassic, !b.step.Host.Containerd:
		return b.names[name].removed
	default:
		return client == kindBuildKit && b.names[name].origin != kindFromPulled
	}
}

// buildStep reads only a name that the run has pushed, because a build step takes its bases from registries.
func (b *runBuilder) buildStep() {
	b.beginStep(rarest(b.generator, kindBuildStep, b.hosts), ModeBuild)
	op, image := b.addBuild(recipe{client: kindBuildStep, base: b.pick(append(b.namesWhere(isPushed, isRunnable), ""))})
	b.step.keys = fmt.Sprintf("build: { name: api, dockerfile: %s.Dockerfile, args: { R: %s }, push: [%q, %q] }",
		op.ID, strings.TrimSuffix(clusterPrefix, "/"), inCluster(nameShared), clusterPrefix+"out:"+op.ID)
	op.Command = b.step.keys
	op.Pushes = []Push{{Repository: "out", Tag: op.ID, Image: image}}
	b.names[nameShared] = &binding{image: image, origin: kindFromPushed, setBy: []*Op{op}}
}

// addBuild adds an operation without its command, writes its Dockerfile and stamps, and predicts its image.
func (b *runBuilder) addBuild(r recipe) (*Op, Image) {
	reads := without([]string{r.source, r.base}, "")
	op := b.addOp(r.client, reads...)
	for _, name := range reads {
		op.cover(b.names[name].origin)
	}
	stamp := op.ID
	if r.common {
		op.cover(kindCommonBuild)
		stamp = commonStamp
	}
	image := stamped(stamp, Native)
	if r.twoPlatforms {
		op.cover(kindTwoPlatforms)
		image = stamped(stamp, Native, Foreign)
	}
	for arch, files := range image {
		b.run.Files[stamp+"."+arch] = Stamp(stamp, arch) + "\n"
		if r.base != "" {
			maps.Copy(files, b.names[r.base].image[arch])
		}
	}
	if r.source != "" {
		op.cover(kindMultiStage)
		copied := StampDir + "/from-" + stamp
		image[Native][copied+"/"+stamp] = Stamp(stamp, Native)
		for path, content := range b.names[r.source].image[Native] {
			image[Native][copied+strings.TrimPrefix(path, StampDir)] = content
		}
	}
	if r.slow {
		op.cover(kindSlowUnpacking)
	}
	b.run.Files[op.ID+".Dockerfile"] = r.dockerfile(b.run.Name, stamp)
	return op, image
}

func (r recipe) dockerfile(run, stamp string) string {
	addStamp := fmt.Sprintf("COPY %[1]s.%[2]s %[3]s/%[1]s", stamp, Native, StampDir)
	if r.twoPlatforms {
		addStamp = "ARG TARGETARCH\n" + strings.Replace(addStamp, Native, "$TARGETARCH", 1)
	}
	lines := []string{"ARG R"}
	if r.source != "" {
		lines = append(lines, "FROM "+r.source+" AS first", addStamp)
	}
	if r.base == "" {
		lines = append(lines, "FROM scratch", "COPY "+BusyboxFile+" /busybox")
	} else {
		lines = append(lines, "FROM "+r.base)
	}
	lines = append(lines, addStamp)
	if r.slow {
		lines = append(lines, "ADD "+BulkFile+" /"+stamp+"/")
	}
	if r.source != "" {
		// Meanwhile, the classic builder's first stage is a dangling image.
		lines = append(lines, `RUN ["/busybox", "sleep", "3"]`, fmt.Sprintf("COPY --from=first %[1]s %[1]s/from-%[2]s", StampDir, stamp))
	}
	if !r.common {
		lines = append(lines, "LABEL "+RunLabel+"="+run)
	}
	return strings.Join(lines, "\n") + "\n"
}
