package pipeline

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/spec"
)

// The ways in which a team without a policy deploys to production.
const (
	byPipeline = "the pipeline"
	bySteps    = "deploy steps"
	byJobs     = "Actions jobs"
)

// defaultWeek is a week with default settings. Its oracles know what each commit contains and what users have
// asked for, and judge what production serves and holds. They read no verdict.
//
//   - Direction: production loses no change unasked.
//   - Hold: after a user has gone back, nothing rolls out unasked.
//   - Data: production keeps its volume and its database, unless a user has confirmed the loss or has rolled back.
//   - Secrets: each deployment gets the current secret, and a rollback changes the code.
//   - Progress: the head of main ships if it loses nothing and there is no hold, or if a user insists.
type defaultWeek struct {
	*bed
	rng *rand.Rand
	way string
	key service.Key

	trees map[string]tree // by commit
	runs  map[string]ci.RunID
	head  string
	// unpicked are the changes that only patches have.
	unpicked []string
	// slow has the runs that get no agent yet.
	slow []ci.RunID

	// served has the commits that production has served, and data the IDs of its present volumes.
	served []string
	data   string
	// asked is the commit that a user is requesting, and confirmed is set while that user accepts a loss of data.
	asked     string
	confirmed bool
	held      bool
	secret    int

	seen       map[string]int
	violations map[string]string
}

// tree is the content of a commit.
type tree struct {
	changes          []string
	volume, database string
}

func (t tree) contains(other tree) bool {
	return !slices.ContainsFunc(other.changes, func(change string) bool { return !slices.Contains(t.changes, change) })
}

func (t tree) sameData(other tree) bool {
	return t.volume == other.volume && t.database == other.database
}

func (t tree) serviceFile() string {
	return strings.Replace(fileWithData(t.volume, t.database), "[beta, prod]", "[prod]", 1)
}

func newDefaultWeek(t failer, rng *rand.Rand, way string) *defaultWeek {
	first := tree{volume: "data", database: "db"}
	w := &defaultWeek{
		bed: newBed(t, first.serviceFile()), rng: rng, way: way, key: prod, secret: 1,
		trees: map[string]tree{}, runs: map[string]ci.RunID{}, seen: map[string]int{}, violations: map[string]string{},
	}
	w.must(&state.RaiseLevel{Level: state.Level})
	w.head = w.commit("main", files{".slipway/ship.yaml": buildSteps + "- { id: ship, deploy: prod }"})
	w.trees[w.head] = first
	w.applied = func(before *state.View, _ state.Entry, _ []error) { w.observe(before) }
	w.build(mainRef, w.head)
	w.rest()
	return w
}

func (w *defaultWeek) violate(oracle, format string, args ...any) {
	if w.violations[oracle] == "" {
		w.violations[oracle] = fmt.Sprintf(format, args...) + ": " + w.history(w.key)
	}
}

func (w *defaultWeek) serves() string { return w.served[len(w.served)-1] }

// observe judges a rollout that has completed.
func (w *defaultWeek) observe(before *state.View) {
	v := w.view()
	was, now := before.Service(w.key), v.Service(w.key)
	if was == nil || was.Current == now.Current {
		return
	}
	d := v.Deployment(w.key, now.Current)
	commit := v.Release(d.Release).Source.SHA
	data := w.volumesOf(d)
	if w.way != byJobs && d.Secrets[0].Version != w.secret {
		w.violate("secrets", "a %s has version %d of the secret instead of %d", d.Kind, d.Secrets[0].Version, w.secret)
	}
	switch {
	case len(w.served) == 0:
	case d.Kind == service.KindRollback && commit == w.serves():
		w.violate("secrets", "a rollback keeps the faulty release")
	case d.Kind == service.KindDeploy:
		w.judge(commit, data)
	}
	w.served = append(w.served, commit)
	w.data = data
}

func (w *defaultWeek) judge(commit, data string) {
	w.seen["a rollout by "+w.way]++
	asked := commit == w.asked
	if !asked && !w.trees[commit].contains(w.trees[w.serves()]) {
		w.violate("direction", "production loses a change unasked")
	}
	if !asked && w.held {
		w.violate("hold", "a release rolls out although a user has gone back")
	}
	if data != w.data && !(asked && w.confirmed) {
		w.violate("data", "production starts on other volumes unasked")
	}
}

// volumesOf returns the IDs of the volumes with which a deployment serves.
func (w *defaultWeek) volumesOf(d *service.Deployment) string {
	var ids []string
	for _, mount := range d.Config.Volumes {
		ids = append(ids, w.view().Volume(d.Key, mount.Name).ID)
	}
	for _, database := range d.Config.Databases {
		ids = append(ids, "database "+database.Name)
	}
	return strings.Join(ids, " ")
}

// add commits one change to a ref. The same change gives the same patch on each ref.
func (w *defaultWeek) add(ref, parent, change string, edit func(*tree)) string {
	t := w.trees[parent]
	t.changes = append(slices.Clip(t.changes), change)
	edit(&t)
	w.forge.SetRef(repoName, ref, parent)
	commit := w.forge.Push(repoName, strings.TrimPrefix(ref, "refs/heads/"), files{change: change, serviceFile: t.serviceFile()}).After
	w.trees[commit] = t
	if ref == mainRef {
		w.head = commit
	}
	w.build(ref, commit)
	return commit
}

func (w *defaultWeek) newChange() string { return fmt.Sprint("change-", len(w.trees)) }

func (w *defaultWeek) merge() { w.add(mainRef, w.head, w.newChange(), func(*tree) {}) }

// build starts the workflow that leads a commit to production.
func (w *defaultWeek) build(ref, commit string) {
	switch w.way {
	case byPipeline:
		w.runs[commit] = w.startAt("build", ref, commit)
	case bySteps:
		w.runs[commit] = w.startAt("ship", ref, commit)
	default:
		text := "on: push\njobs: { test: { " + jobSteps + " }, ship: { needs: test, environment: prod, " + jobSteps + " } }"
		workflow, problems := actions.Parse([]byte(text), spec.Options{File: ".github/workflows/ship.yml"}, nil)
		w.check(problems.Err())
		w.runs[commit] = w.start("build", "main", commit, func(r *submit.Request) {
			r.Workflow = workflow
			r.Source.Ref = ref
			r.Source.Branch = strings.TrimPrefix(ref, "refs/heads/")
		})
		w.key.Service = jobService(w.view(), w.view().Run(w.runs[commit]))
	}
}

// rest lets everything run, except the slow runs.
func (w *defaultWeek) rest() {
	execute := func() {
		for _, r := range w.activeRuns() {
			for _, s := range r.Steps {
				at := s.Last()
				if at != nil && at.State == ci.AttemptQueued && !s.State.Terminal() && !slices.Contains(w.slow, r.ID) {
					w.finish(r, s.ID, at.ID)
				}
			}
		}
	}
	lead := func() {
		w.lead()
		_, err := w.advance(w.Context(), w.key)
		w.check(err)
	}
	w.until(func() bool { return false }, w.schedule, execute, w.rollOut, lead)
}

func (w *defaultWeek) live() {
	w.insist()
	w.rotate()
	w.goBack()
	for range 60 {
		switch n := w.rng.IntN(20); {
		case n < 7:
			w.push()
		case n < 9:
			w.patch()
		case n < 11:
			w.rotate()
		case n < 13:
			w.goBack()
		case n < 14:
			w.elect()
		default:
			w.insist()
		}
	}
}

// push adds a few commits to main, whose runs finish in any order.
func (w *defaultWeek) push() {
	for range 1 + w.rng.IntN(3) {
		switch n := w.rng.IntN(8); {
		case n < 4 && len(w.unpicked) > 0:
			w.add(mainRef, w.head, w.unpicked[0], func(*tree) {})
			w.unpicked = w.unpicked[1:]
			w.seen["a cherry-pick"]++
		case n == 6:
			w.add(mainRef, w.head, w.newChange(), func(t *tree) { t.volume = w.newChange() })
			w.seen["a renamed volume"]++
		case n == 7:
			w.add(mainRef, w.head, w.newChange(), func(t *tree) { t.database = w.newChange() })
			w.seen["a renamed database"]++
		default:
			w.merge()
		}
		w.slow = append(w.slow, w.runs[w.head])
	}
	w.rng.Shuffle(len(w.slow), func(i, j int) { w.slow[i], w.slow[j] = w.slow[j], w.slow[i] })
	for len(w.slow) > 0 {
		w.slow = w.slow[1:]
		w.rest()
	}
	head, served := w.trees[w.head], w.trees[w.serves()]
	losesNothing := head.contains(served) && (w.way == byJobs || head.sameData(served))
	if losesNothing && !w.held && w.serves() != w.head {
		w.violate("progress", "the head of main loses nothing and does not ship")
	}
}

// patch fixes what production serves, on a release branch.
func (w *defaultWeek) patch() {
	change := w.newChange()
	w.unpicked = append(w.unpicked, change)
	w.add(patchRef, w.serves(), change, func(*tree) {})
	w.rest()
}

func (w *defaultWeek) rotate() {
	w.rotateSecret()
	w.secret++
	if w.way != byJobs && w.rng.IntN(3) > 0 {
		w.must(&state.StartDeployment{ID: fmt.Sprint("restart-", w.secret), Key: w.key, Kind: service.KindRestart})
		w.rest()
		w.seen["a rotation"]++
	}
}

// goBack rolls back. A team with jobs retries the job of an earlier commit instead.
func (w *defaultWeek) goBack() {
	rollouts := len(w.served)
	earlier := w.served[max(rollouts-2, 0)]
	isOlder := slices.Index(w.served, earlier) < slices.Index(w.served, w.serves())
	if w.way != byJobs {
		_, err := w.Request(w.Context(), Request{Key: w.key, Via: promotion.ViaRollback, Actor: person("bob"), User: "bob"})
		if ci.KindOf(err) != ci.NotFound {
			w.check(err)
		}
	} else if isOlder && !w.trees[earlier].contains(w.trees[w.serves()]) {
		w.asked = earlier
		w.retry(earlier)
	}
	w.rest()
	w.asked = ""
	if len(w.served) > rollouts {
		w.held = true
		w.seen["a return by "+w.way]++
	}
}

func (w *defaultWeek) retry(commit string) {
	w.check(w.do(&state.RetryRun{Run: w.runs[commit], Mode: state.RetrySteps, Steps: []string{"ship"}}))
}

// insist merges a commit, and follows the remedies until it ships.
func (w *defaultWeek) insist() {
	w.merge()
	w.rest()
	w.asked = w.head
	request := func(via promotion.Via) {
		w.ask("bob", Request{Key: w.key, Via: via, Release: w.view().Releases(w.key.Service)[0].ID})
	}
	remedies := []func(){
		func() { request(promotion.ViaPromote) },
		func() { w.confirmed = true; request(promotion.ViaDeploy) },
	}
	if w.way == byJobs {
		remedies = []func(){func() { w.retry(w.head) }}
	}
	for _, remedy := range remedies {
		if w.serves() != w.head {
			remedy()
			w.rest()
		}
	}
	if w.serves() != w.head {
		w.violate("progress", "a user insists on the head of main, and it does not ship")
	}
	w.asked, w.confirmed, w.held = "", false, false
}
