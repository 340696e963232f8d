//go:build e2e

package e2e

import (
	"cmp"
	_ "embed"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"

	"github.com/rogpeppe/go-internal/txtar"
)

// This file generates the histories of TestE2EWorkspaceHistories.

//go:embed testdata/workspace-history.txtar
var historyProject []byte

// historyStep builds targets of step.sh. Its ancestors have built all but the one that it owns.
type historyStep struct {
	id                string
	needs             []string
	targets           []string
	owns              string
	container, secret bool
	// masks is set for the step that passes a new value to `slipway step mask` in each run.
	masks bool
}

// historySteps lists each step after those that it needs.
var historySteps = []historyStep{
	{id: "make", targets: []string{"make_app"}, owns: "make_app"},
	{id: "ninja", targets: []string{"ninja_app"}, owns: "ninja_app"},
	{id: "cargo", targets: []string{"cargo_app"}, owns: "cargo_app"},
	{id: "text", targets: []string{"text_app"}, owns: "text_app", container: true},
	{id: "join", needs: []string{"make", "ninja", "cargo", "text"}, targets: []string{"make_app", "ninja_app", "cargo_app", "text_app"}},
	{id: "make-test", needs: []string{"make"}, targets: []string{"make_app", "make_check"}, owns: "make_check"},
	{id: "ninja-test", needs: []string{"ninja"}, targets: []string{"ninja_app", "ninja_check"}, owns: "ninja_check"},
	{id: "cargo-test", needs: []string{"cargo"}, targets: []string{"cargo_app", "cargo_check"}, owns: "cargo_check"},
	{id: "text-test", needs: []string{"text"}, targets: []string{"text_app", "text_check"}, owns: "text_check", container: true},
	{id: "signed", needs: []string{"make"}, targets: []string{"signed_app"}, owns: "signed_app", secret: true},
	{id: "signed-test", needs: []string{"signed"}, targets: []string{"signed_app", "signed_check"}, owns: "signed_check"},
	{id: "masked", needs: []string{"text"}, masks: true, container: true},
	{id: "masked-test", needs: []string{"masked"}},
}

var historyTools = []string{"make", "ninja", "cargo", "text", "signed"}

// withAncestors returns the step and all steps that it depends on.
func (s historyStep) withAncestors() []historyStep {
	steps := []historyStep{s}
	for _, other := range historySteps {
		if slices.Contains(s.needs, other.id) {
			steps = append(steps, other.withAncestors()...)
		}
	}
	return steps
}

func (s historyStep) followsSecret() bool {
	return slices.ContainsFunc(s.withAncestors(), func(a historyStep) bool { return a.secret || a.masks })
}

// historyEvent is something that the long form must cover.
type historyEvent string

// The changes of a commit.
const (
	changeNothing  historyEvent = "unchanged sources"
	changeEdit     historyEvent = "edit of equal size"
	changeCommon   historyEvent = "edit that every target depends on"
	changeAdd      historyEvent = "added source"
	changeRevert   historyEvent = "revert"
	changeForce    historyEvent = "force-push"
	changeRename   historyEvent = "renamed source"
	changeDelete   historyEvent = "deleted source"
	changeIgnore   historyEvent = "changed .gitignore"
	changeManifest historyEvent = "changed file that is no source"
	changeVariable historyEvent = "changed variable of a step"
	changeMerge    historyEvent = "branch merged into the default branch"
	changeBranch   historyEvent = "new branch"
)

// The incidents of a run.
const (
	incidentNone   historyEvent = "run without an incident"
	incidentFail   historyEvent = "failed run"
	incidentCancel historyEvent = "canceled run"
	incidentFast   historyEvent = "clock some seconds ahead"
	incidentFuture historyEvent = "clock a day ahead"
	incidentSlow   historyEvent = "clock a day behind"
)

// What follows from the history and the placement.
const (
	fromOwnBranch     historyEvent = "earlier run of the same branch"
	fromDefaultBranch historyEvent = "earlier run of the default branch"
	fromSameTrust     historyEvent = "earlier run of the same trust level"
	protectedAfterRun historyEvent = "protected run after a passed one"
	secretWithheld    historyEvent = "files withheld because of a secret"
	filesMoved        historyEvent = "earlier run's files from another host"
	ancestorMoved     historyEvent = "ancestor's files from another host"
	compilesSaved     historyEvent = "step that compiled some files, but not all"
)

// An event that is listed twice is twice as frequent. Changes that cause a clean build are rare, because they hide other faults.
var (
	historyChanges = []historyEvent{
		changeEdit, changeEdit, changeRevert, changeForce, changeNothing, changeAdd,
		changeRename, changeDelete, changeIgnore, changeManifest, changeVariable, changeVariable, changeMerge, changeBranch,
	}
	historyIncidents = []historyEvent{
		incidentNone, incidentNone, incidentNone, incidentFail, incidentCancel, incidentFast, incidentFuture, incidentSlow,
	}
	historyOutcomes = []historyEvent{
		fromOwnBranch, fromDefaultBranch, fromSameTrust, protectedAfterRun, secretWithheld, filesMoved, ancestorMoved, compilesSaved,
	}
)

const (
	defaultBranch = "main"
	fastSeconds   = 5
	daySeconds    = 24 * 60 * 60
)

// historyRun is a commit and the run that its push starts.
type historyRun struct {
	name, branch     string
	change, incident historyEvent
	parent           *historyRun
	// sources has all tracked files but the plan and the workflow.
	sources map[string]string
	flavors map[string]int // by step
	// victim is the step that fails, or waits to be canceled.
	victim  string
	offsets map[string]int // seconds, by target

	// previous is the branch's last run, and earlier is the run that the rules select. Both can be nil.
	previous, earlier *historyRun

	commit, id string
	number     int
	hosts      map[string]string // by step
}

func (r *historyRun) protected() bool { return r.branch == defaultBranch }

func (r *historyRun) state() string {
	switch r.incident {
	case incidentFail:
		return "failed"
	case incidentCancel:
		return "canceled"
	default:
		return "passed"
	}
}

func (r *historyRun) String() string {
	return fmt.Sprintf("%s on %s (%s; %s %s %v)", r.name, r.branch, r.change, r.incident, r.victim, r.offsets)
}

// historyPlan generates runs.
type historyPlan struct {
	random             *rand.Rand
	runs               []*historyRun
	branches           []string
	changes, incidents []historyEvent
	versions           int
}

// next returns the next run. Each history begins alike: the default branch fails, so one new branch must use another's run.
// It then passes, and serves a third.
func (p *historyPlan) next() *historyRun {
	switch len(p.runs) {
	case 0:
		return p.add(defaultBranch, changeNothing, incidentFail)
	case 1, 2, 4:
		return p.add("", changeBranch, incidentNone)
	case 3:
		return p.add(defaultBranch, changeMerge, incidentNone)
	}
	last := p.runs[len(p.runs)-1]
	switch last.incident {
	case incidentNone:
	case incidentFast: // only an immediate edit meets files that are still ahead
		return p.add(last.branch, changeCommon, incidentNone)
	default: // an incremental run of the same branch shows the incident's effect
		return p.add(last.branch, pickOne(p.random, []historyEvent{changeEdit, changeRevert, changeForce}), incidentNone)
	}
	branch := p.branches[len(p.branches)-1-p.random.IntN(3)] // one of the three newest
	incident := p.draw(&p.incidents, historyIncidents)
	if incident == incidentFast { // each target must be written
		return p.add(branch, changeCommon, incident)
	}
	return p.add(branch, p.draw(&p.changes, historyChanges), incident)
}

// draw takes an event from a shuffled deck, so that none stays out for long.
func (p *historyPlan) draw(deck *[]historyEvent, all []historyEvent) historyEvent {
	if len(*deck) == 0 {
		*deck = slices.Clone(all)
		p.random.Shuffle(len(all), func(i, j int) { (*deck)[i], (*deck)[j] = (*deck)[j], (*deck)[i] })
	}
	event := (*deck)[0]
	*deck = (*deck)[1:]
	return event
}

func (p *historyPlan) add(branch string, change, incident historyEvent) *historyRun {
	r := &historyRun{name: fmt.Sprint("r", len(p.runs)), branch: branch, change: change, incident: incident, hosts: map[string]string{}}
	switch change {
	case changeMerge:
		r.branch = defaultBranch
	case changeBranch:
		r.branch = fmt.Sprint("topic", len(p.branches))
		p.branches = append(p.branches, r.branch)
	default:
	}
	r.previous = p.newest(func(o *historyRun) bool { return o.branch == r.branch })
	p.commit(r)
	r.earlier = p.earlierRun(r)
	p.disturb(r)
	p.runs = append(p.runs, r)
	return r
}

func (p *historyPlan) newest(matches func(*historyRun) bool) *historyRun {
	for _, r := range slices.Backward(p.runs) {
		if matches(r) {
			return r
		}
	}
	return nil
}

// contains reports whether another run's commit is that of r or one of its ancestors.
func (r *historyRun) contains(other *historyRun) bool {
	return r != nil && (r == other || r.parent.contains(other))
}

// earlierRun returns the newest passed run of the branch, or else that of its base, or else the newest of the same trust level.
func (p *historyPlan) earlierRun(r *historyRun) *historyRun {
	if r.protected() {
		return nil
	}
	passed := func(matches func(*historyRun) bool) *historyRun {
		return p.newest(func(o *historyRun) bool { return o.state() == "passed" && matches(o) })
	}
	tip := passed((*historyRun).protected)
	return cmp.Or(
		passed(func(o *historyRun) bool { return o.branch == r.branch }),
		passed(func(o *historyRun) bool { return o.protected() && (r.contains(o) || !tip.contains(o)) }), // a force-push may have removed it
		p.oldestPassed(),
		passed(func(o *historyRun) bool { return !o.protected() }),
	)
}

// oldestPassed returns the default branch's first passed run, or nil.
func (p *historyPlan) oldestPassed() *historyRun {
	for _, r := range p.runs {
		if r.protected() && r.state() == "passed" {
			return r
		}
	}
	return nil
}

// commit sets a run's parent and files.
func (p *historyPlan) commit(r *historyRun) {
	if len(p.runs) == 0 {
		p.firstCommit(r)
		return
	}
	r.parent = r.previous
	switch r.change {
	case changeBranch:
		r.parent = p.newest((*historyRun).protected)
	case changeForce:
		for range 1 + p.random.IntN(2) {
			r.parent = cmp.Or(r.parent.parent, r.parent)
		}
	default:
	}
	base := r.parent
	switch r.change {
	case changeRevert:
		for base.parent != nil && maps.Equal(base.sources, r.parent.sources) {
			base = base.parent
		}
	case changeMerge:
		base = p.newest(func(o *historyRun) bool { return !o.protected() })
	default:
	}
	r.sources = maps.Clone(base.sources)
	r.flavors = maps.Clone(base.flavors)
	p.changeSources(r)
}

func (p *historyPlan) firstCommit(r *historyRun) {
	r.sources = map[string]string{}
	r.flavors = map[string]int{}
	for _, file := range txtar.Parse(historyProject).Files {
		r.sources[file.Name] = string(file.Data)
	}
	for range 3 {
		p.addPart(r)
	}
}

var sourceVersion = regexp.MustCompile(`v\d{4}`)

func (p *historyPlan) changeSources(r *historyRun) {
	var editable, parts []string
	for _, name := range slices.Sorted(maps.Keys(r.sources)) {
		if sourceVersion.MatchString(r.sources[name]) {
			editable = append(editable, name)
		}
		if strings.HasPrefix(name, "src/part") {
			parts = append(parts, name)
		}
	}
	removes := r.change == changeRename || r.change == changeDelete
	if removes && len(parts) == 0 {
		r.change = changeAdd
	}
	switch r.change {
	case changeEdit, changeForce, changeBranch:
		for range 2 {
			p.edit(r, pickOne(p.random, editable))
		}
	case changeCommon:
		p.edit(r, "common.h")
		p.edit(r, "base/src/lib.rs")
	case changeAdd:
		p.addPart(r)
	case changeRename:
		old := pickOne(p.random, parts)
		r.sources[p.addPart(r)] = r.sources[old]
		delete(r.sources, old)
	case changeDelete:
		delete(r.sources, pickOne(p.random, parts))
	case changeIgnore:
		r.sources[".gitignore"] += "/" + r.name + "\n"
	case changeManifest:
		r.sources[pickOne(p.random, []string{"Makefile", "Cargo.toml", "rules.ninja"})] += "# " + r.name + "\n"
	case changeVariable:
		r.flavors[pickOne(p.random, historySteps).id] = len(p.runs)
	default:
	}
}

func pickOne[T any](random *rand.Rand, values []T) T { return values[random.IntN(len(values))] }

func (p *historyPlan) edit(r *historyRun, name string) {
	p.versions++
	r.sources[name] = sourceVersion.ReplaceAllString(r.sources[name], fmt.Sprintf("v%04d", p.versions))
}

func (p *historyPlan) addPart(r *historyRun) (name string) {
	name = fmt.Sprintf("src/part%d.c", p.versions)
	r.sources[name] = r.sources["src/first.c"]
	p.edit(r, name)
	return name
}

// disturb plans a run's incident. A clock that is a day off also applies to the target that follows, which could otherwise never be current.
func (p *historyPlan) disturb(r *historyRun) {
	r.offsets = map[string]int{}
	offset := map[historyEvent]int{incidentFast: fastSeconds, incidentFuture: daySeconds, incidentSlow: -daySeconds}[r.incident]
	if r.state() != "passed" {
		r.victim = pickOne(p.random, historySteps).id
	}
	if offset == 0 {
		return
	}
	for _, i := range p.random.Perm(len(historyTools))[:3] {
		tool := historyTools[i]
		target := pickOne(p.random, []string{"_app", "_check"})
		r.offsets[tool+target] = offset
		if r.incident != incidentFast {
			r.offsets[tool+"_check"] = offset
		}
	}
}

// plan returns the file that step.sh reads.
func (r *historyRun) plan() string {
	victims := map[historyEvent]string{r.incident: r.victim}
	text := fmt.Sprintf("run=%s\nfail=%s\nhold=%s\n", r.name, victims[incidentFail], victims[incidentCancel])
	for _, target := range slices.Sorted(maps.Keys(r.offsets)) {
		text += fmt.Sprintf("offset_%s=%d\n", target, r.offsets[target])
	}
	return text
}

// flavor returns a step's FLAVOR.
func (r *historyRun) flavor(s historyStep) string {
	if s.owns == "" {
		return ""
	}
	return fmt.Sprint("v", r.flavors[s.id])
}
