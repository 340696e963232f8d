package imagemodel

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
)

const runsPerRound = 4

// Size is the extent of a plan.
type Size struct {
	Rounds int
	// Steps counts a run's steps between the first and the last, and Ops the random operations of a script.
	Steps, Ops int
}

// The sizes of the test's two forms. A plan of the size Long covers all Kinds, on hosts with both stores.
var (
	Short = Size{Rounds: 1, Steps: 3, Ops: 4}
	Long  = Size{Rounds: 8, Steps: 4, Ops: 5}
)

// generator prefers what it has chosen least often, so that even a short plan has most kinds of operation.
type generator struct {
	random *rand.Rand
	hosts  []Host
	size   Size
	chosen map[string]int
}

// Generate returns the plan of a seed. The first host must have the containerd store.
func Generate(seed uint64, hosts []Host, size Size) []Round {
	g := &generator{random: rand.New(rand.NewPCG(seed, 0)), hosts: hosts, size: size, chosen: map[string]int{}}
	faults := []Fault{FaultRemoval, "", FaultRemoval, FaultOutage}
	rounds := make([]Round, size.Rounds)
	for i := range rounds {
		rounds[i].SlowTransfers = i%2 == 0
		crowded := hosts[i%len(hosts)]
		for n := range runsPerRound {
			b := &runBuilder{generator: g, names: map[string]*binding{}}
			b.run = &Run{Name: fmt.Sprintf("r%d%c", i+1, 'a'+n), Files: map[string]string{}}
			if n == runsPerRound-1 {
				b.run.Fault = faults[i%len(faults)]
			}
			b.addSteps(crowded, n == 0)
			rounds[i].Runs = append(rounds[i].Runs, b.run)
		}
	}
	return rounds
}

// rarest returns one of the options that the generator has chosen least often for a purpose.
func rarest[T any](g *generator, purpose string, options []T) T {
	key := func(option T) string { return fmt.Sprint(purpose, " ", option) }
	options = slices.Clone(options)
	g.random.Shuffle(len(options), func(i, j int) { options[i], options[j] = options[j], options[i] })
	choice := slices.MinFunc(options, func(a, b T) int { return g.chosen[key(a)] - g.chosen[key(b)] })
	g.chosen[key(choice)]++
	return choice
}

func (g *generator) pick(options []string) string { return options[g.random.IntN(len(options))] }

func (g *generator) oneIn(n int) bool { return g.random.IntN(n) == 0 }

// runBuilder generates a run, and tracks what its names mean.
type runBuilder struct {
	*generator
	run   *Run
	step  *Step
	names map[string]*binding
	ops   int
	// pulledArch is the platform of nameMulti that the run pulls.
	pulledArch string
	// allTags has the run's tags in the repository that it pushes with --all-tags.
	allTags []string
}

func (b *runBuilder) addSteps(crowded Host, slow bool) {
	b.beginStep(crowded, ModeHost)
	b.openingBuild(slow)
	b.randomOps()
	if b.run.Fault == FaultRemoval {
		b.build(recipe{client: kindBuildx, name: nameApp})
	}
	for range b.size.Steps {
		b.randomStep()
	}
	b.beginScript()
	for _, name := range slices.Sorted(maps.Keys(b.names)) {
		if b.names[name].removed {
			b.runContainer(name)
		} else {
			b.publish(name)
		}
	}
}

func (b *runBuilder) beginStep(host Host, mode Mode) {
	b.step = &Step{ID: fmt.Sprint("s", len(b.run.Steps)+1), Host: host, Mode: mode}
	b.run.Steps = append(b.run.Steps, b.step)
}

// beginScript prefers the hosts' engines, because only they serve several runs concurrently.
func (b *runBuilder) beginScript() {
	mode := ModeHost
	if rarest(b.generator, "mode", []int{0, 1, 2}) == 0 {
		mode = ModePrivate
	}
	b.beginStep(rarest(b.generator, string(mode), b.hosts), mode)
}

func (b *runBuilder) randomStep() {
	kinds := []string{"script 1", "script 2", "script 3", "script 4", kindBuildStep}
	runnable := b.namesWhere(isRunnable)
	if len(runnable) > 0 {
		kinds = append(kinds, kindShards)
	}
	images := b.namesWhere(isStepImage)
	if len(images) > 0 {
		kinds = append(kinds, kindStepImage)
	}
	switch rarest(b.generator, "step", kinds) {
	case kindBuildStep:
		b.buildStep()
	case kindShards:
		b.beginScript()
		b.step.Shards = 2
		b.runContainer(b.pick(runnable)).cover(kindShards)
	case kindStepImage:
		b.containerStep(b.pick(images))
	default:
		b.beginScript()
		b.randomOps()
	}
}

func (b *runBuilder) randomOps() {
	for range b.size.Ops {
		possible := b.possibleOps()
		possible[rarest(b.generator, "op", slices.Sorted(maps.Keys(possible)))]()
	}
}

// addOp appends an operation that reads some names.
func (b *runBuilder) addOp(kind string, reads ...string) *Op {
	b.ops++
	op := &Op{ID: fmt.Sprintf("%s-%d", b.run.Name, b.ops), step: b.step, order: b.ops}
	op.cover(kind, placeKind(b.step.Mode, b.step.Host.Containerd))
	for _, name := range reads {
		read := b.names[name]
		op.needs = append(op.needs, read.setBy...)
		from := read.setBy[0].step
		if from.Host != b.step.Host {
			op.cover(moveKind(from.Host.Containerd, b.step.Host.Containerd))
		}
		if read.removed {
			op.cover(kindUseAfterRemoval)
		}
		if from.Mode == ModeBuild {
			op.cover(kindUseOfBuildStep)
		}
	}
	b.step.Ops = append(b.step.Ops, op)
	return op
}

func (o *Op) cover(kinds ...string) { o.Kinds = append(o.Kinds, kinds...) }
