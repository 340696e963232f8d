//go:build e2e

package e2e

import (
	"crypto/sha256"
	_ "embed"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
)

//go:embed testdata/cache-model.sh
var cacheModelScript string

var modelCachePaths = []string{"node_modules", "target"}

// cacheKinds counts the results of modelCache for one path.
const cacheKinds = 6

// modelCache returns a cache with or without remote, whose key is constant, hashed, or hashed with restore.
func modelCache(path string, kind int) string {
	name := fmt.Sprint(path, kind)
	hashed := fmt.Sprintf(`"%s-${{ hash('lockfile') }}"`, name)
	keys := []string{name, hashed, hashed + ", restore: " + name + "-"}
	return fmt.Sprintf("{ path: %s, key: %s, remote: %t }", path, keys[kind/2], kind%2 == 1)
}

// stepFate is how a planned step ends unless the test interrupts it.
type stepFate int

const (
	fatePasses stepFate = iota
	fatePassesOnRetry
	fateFails
	fateTimesOut
	fateSkipped
)

// plannedGroup is an entry of a workflow's steps. A matrix or shards expand it into several steps.
type plannedGroup struct {
	id        string
	expansion string // "", "matrix" or "shards"
	fate      stepFate
	needs     []*plannedGroup
	finally   bool
	caches    []string
	ancestors map[*plannedGroup]bool
}

// completes reports whether the group's scripts run to their end.
func (g *plannedGroup) completes() bool { return g.fate != fateTimesOut && g.fate != fateSkipped }

// blocksDependents reports whether a dependent needs allow_failure. A skipped step passes on the failures before it.
func (g *plannedGroup) blocksDependents() bool {
	if g.fate == fateSkipped {
		return slices.ContainsFunc(g.needs, (*plannedGroup).blocksDependents)
	}
	return g.fate == fateFails || g.fate == fateTimesOut
}

// plannedStep is a step after the expansion.
type plannedStep struct {
	id    string
	group *plannedGroup
	// digest is the line that the step must print, or "" if it prints none.
	digest string
	// changes has the writers of each file that the step leaves, and "" for a file that it deletes.
	changes map[string]string
}

// cachePlan is a branch with a random workflow. It predicts what each step sees: the changes of its ancestors,
// applied in the workflow's order.
type cachePlan struct {
	random *rand.Rand
	caches map[string]string // the YAML of each path's cache
	groups []*plannedGroup
	steps  []*plannedStep
	yaml   strings.Builder
	files  map[string]string // of the repository, without the workflow
}

// cacheStages extend a workflow. Each returns the groups that the next stage waits for.
var cacheStages = []func(p *cachePlan, needs []*plannedGroup) []*plannedGroup{
	stageOf(plannedGroup{}),
	stageOf(plannedGroup{expansion: "matrix"}),
	stageOf(plannedGroup{expansion: "shards"}),
	stageOf(plannedGroup{fate: fatePassesOnRetry}),
	stageOf(plannedGroup{fate: fateFails}),
	stageOf(plannedGroup{fate: fateTimesOut}),
	stageOf(plannedGroup{fate: fateSkipped}),
	(*cachePlan).addDiamond,
	(*cachePlan).addDiamond,
}

func stageOf(template plannedGroup) func(*cachePlan, []*plannedGroup) []*plannedGroup {
	return func(p *cachePlan, needs []*plannedGroup) []*plannedGroup { return p.add(template, needs) }
}

// newCachePlan returns a workflow with the given cacheStages between its first and last steps.
func newCachePlan(random *rand.Rand, caches map[string]string, stages []int) *cachePlan {
	p := &cachePlan{random: random, caches: caches}
	p.files = map[string]string{"step.sh": cacheModelScript, "lockfile": fmt.Sprint(random.IntN(2))}
	p.yaml.WriteString(`timeout: 10m
params: { hold: { default: none } }
defaults:
  retry:
    - { on: [agent_shutdown], limit: 20, backoff: 100ms, agent: any }
    - { exit_codes: [75], backoff: 100ms, agent: any }
steps:
`)
	first := plannedGroup{caches: modelCachePaths}
	if p.oneIn(4) {
		first.expansion = "shards"
	}
	needs := p.add(first, nil)
	for _, stage := range stages {
		needs = cacheStages[stage](p, needs)
	}
	needs = p.add(plannedGroup{caches: modelCachePaths}, needs)
	if p.oneIn(2) {
		p.yaml.WriteString("finally:\n")
		p.add(plannedGroup{finally: true}, needs)
	}
	return p
}

func (p *cachePlan) oneIn(n int) bool { return p.random.IntN(n) == 0 }

// randomTarget returns a step that any fault can interrupt.
func (p *cachePlan) randomTarget() string {
	targets := slices.DeleteFunc(slices.Clone(p.steps), func(s *plannedStep) bool { return s.group.finally || !s.group.completes() })
	return targets[p.random.IntN(len(targets))].id
}

// addDiamond adds parallel branches of one or two steps.
func (p *cachePlan) addDiamond(needs []*plannedGroup) (ends []*plannedGroup) {
	fates := []stepFate{fatePasses, fatePasses, fateFails, fateSkipped}
	for range 2 + p.random.IntN(2) {
		end := p.add(plannedGroup{}, needs)
		if p.oneIn(3) {
			end = p.add(plannedGroup{fate: fates[p.random.IntN(len(fates))]}, end)
		}
		ends = append(ends, end...)
	}
	p.random.Shuffle(len(ends), func(i, j int) { ends[i], ends[j] = ends[j], ends[i] }) // the order of needs must not matter
	return ends
}

// add appends a group, and returns it as the needs of a dependent.
func (p *cachePlan) add(template plannedGroup, needs []*plannedGroup) []*plannedGroup {
	g := &template
	g.id = fmt.Sprintf("%c%02d", 'a'+p.random.IntN(26), len(p.groups)) // alphabetical order differs from the workflow's
	g.needs = needs
	g.ancestors = map[*plannedGroup]bool{}
	for _, need := range needs {
		g.ancestors[need] = true
		maps.Copy(g.ancestors, need.ancestors)
	}
	if g.caches == nil {
		g.caches = slices.DeleteFunc(slices.Clone(modelCachePaths), func(string) bool { return p.oneIn(5) })
	}
	p.groups = append(p.groups, g)

	keys := p.keysOf(g)
	suffixes := []string{""}
	switch g.expansion {
	case "matrix":
		keys = append(keys, "matrix: [new, lts]")
		suffixes = []string{"-new", "-lts"}
	case "shards":
		keys = append(keys, "shards: 3")
		suffixes = []string{"-0", "-1", "-2"}
	}
	fmt.Fprintf(&p.yaml, "  - %s\n", strings.Join(keys, "\n    "))
	for _, suffix := range suffixes {
		p.addStep(g, g.id+suffix)
	}
	return []*plannedGroup{g}
}

func (p *cachePlan) keysOf(g *plannedGroup) []string {
	var needs, caches []string
	for _, need := range g.needs {
		if need.blocksDependents() {
			needs = append(needs, "{ step: "+need.id+", allow_failure: true }")
		} else {
			needs = append(needs, need.id)
		}
	}
	for _, path := range g.caches {
		caches = append(caches, p.caches[path])
	}
	keys := []string{"id: " + g.id, "run: sh step.sh", "cache: [" + strings.Join(caches, ", ") + "]"}
	if !g.finally {
		keys = append(keys, "needs: ["+strings.Join(needs, ", ")+"]")
	}
	if p.oneIn(8) {
		keys = append(keys, "image: "+busybox, "network: none")
	} else {
		keys = append(keys, "executor: process")
	}
	if g.fate == fateTimesOut {
		keys = append(keys, "timeout: 1s")
	}
	if g.fate == fateSkipped {
		keys = append(keys, "if: run.event == 'schedule'")
	}
	return keys
}

// addStep writes a step's script with the functions of cacheModelScript.
func (p *cachePlan) addStep(g *plannedGroup, id string) {
	s := &plannedStep{id: id, group: g, changes: map[string]string{}}
	visible := p.visibleTo(g)
	script := []string{"begin " + strings.Join(g.caches, " ")}
	first := len(g.needs) == 0
	if !first && g.completes() {
		script = append(script, "report")
		s.digest = digestLine(visible)
	}
	for _, cache := range g.caches {
		if first {
			script = append(script, p.install(s, cache)...)
		} else {
			script = append(script, p.edit(s, cache, visible, p.random.IntN(4))...)
		}
	}
	if !g.completes() {
		script = append(script, "sleep 600")
		clear(s.changes)
	}
	script = append(script, fmt.Sprintf("sleep 0.%d", p.random.IntN(3)), "finish")
	if g.fate == fateFails {
		script = append(script, "exit 1")
	}
	if g.fate == fatePassesOnRetry {
		script = append(script, `test "$SLIPWAY_ATTEMPT" != 1 || exit 75`)
	}
	p.files["plan/"+id] = strings.Join(script, "; ")
	p.steps = append(p.steps, s)
}

// install returns the commands of a step without ancestors. Their effect does not depend on the version that it gets.
func (p *cachePlan) install(s *plannedStep, cache string) []string {
	own := cache + "/installed/" + s.id
	s.changes[own] = s.id
	commands := []string{"forget " + cache, "write " + own}
	if p.oneIn(3) {
		commands[0] = "rm -rf " + cache + "/*/" // as npm ci does
	}
	if s.group.expansion != "" { // it may or may not start from a sibling's version
		return commands
	}
	return append(commands, p.edit(s, cache, nil, 4)...)
}

// edit returns commands that change n files. There are few names, so that parallel steps often choose the same.
func (p *cachePlan) edit(s *plannedStep, cache string, visible map[string]string, n int) (commands []string) {
	for _, i := range p.random.Perm(6)[:n] {
		file := fmt.Sprintf("%s/pkg%d/file%d", cache, i%2, i)
		verbs := []string{"write", "replace", "delete"}
		if visible[file] != "" {
			verbs = append(verbs, "extend", "extend", "delete")
		}
		verb := verbs[p.random.IntN(len(verbs))]
		switch verb {
		case "extend":
			s.changes[file] = visible[file] + "," + s.id
		case "delete":
			if visible[file] != "" { // otherwise only another run's file can be there
				s.changes[file] = ""
			}
		default:
			s.changes[file] = s.id
		}
		commands = append(commands, verb+" "+file)
	}
	return commands
}

// visibleTo returns the run's files that the steps of a group start with.
func (p *cachePlan) visibleTo(g *plannedGroup) map[string]string {
	files := map[string]string{}
	for _, s := range p.steps {
		if g.ancestors[s.group] {
			maps.Copy(files, s.changes)
		}
	}
	maps.DeleteFunc(files, func(file, writers string) bool {
		cache, _, _ := strings.Cut(file, "/")
		return writers == "" || !slices.Contains(g.caches, cache)
	})
	return files
}

// digestLine returns what the script's function report prints for these files.
func digestLine(files map[string]string) string {
	var entries []string
	for _, file := range slices.Sorted(maps.Keys(files)) {
		entries = append(entries, file+"="+files[file])
	}
	list := strings.Join(entries, " ")
	sum := sha256.Sum256([]byte(list + "\n"))
	return strings.TrimSpace(fmt.Sprintf("digest %x %s", sum[:6], list))
}
