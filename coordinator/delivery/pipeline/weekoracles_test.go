package pipeline

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/service"
)

// ledger is the team's own record of a week: its commits, the calls that its users made with their answers, and what each
// environment has served. It reads no log entry and no verdict. It holds four oracles.
//
//   - History: no commit leaves an environment unless a user has asked for that release, or its verification has failed.
//   - Order: no earlier decision replaces a later one.
//   - Gates: no gate is passed, and no call is refused without a reason.
//   - Progress: a call or a release that meets its gates starts, unless a later decision has overruled it.
type ledger struct {
	cluster *bed
	rules   weekPolicy

	parents map[string]string // by commit
	// head is the commit of main, until a user chooses a release for beta.
	head string
	// tried has the commits whose rollout has started in beta.
	tried []string

	// decisions are the promotions that users have seen, by ID. clock orders them.
	decisions map[string]*decision
	clock     int
	// wishes are the releases that the pipeline should bring to production. wished has all that ever were or that users asked for.
	wishes, wished map[string]bool

	// soaked is how long each release has run in beta since its verification, until soakingSince for the current one.
	soaked       map[string]time.Duration
	soaking      string
	soakingSince time.Time

	// secret is the secret's current version, and oldestSecret the oldest that is not revoked.
	secret, oldestSecret int

	// seen counts the situations that the week has had.
	seen       map[string]int
	violations map[string]string // the first of each oracle
}

// decision is a promotion as its users know it.
type decision struct {
	key     service.Key
	release *service.Release
	// at is the time of the last call that it has answered, or else of its appearance.
	at                          int
	asked, rollback, breakGlass bool
	refused, started, rolledOut bool
	// joined is set if the last call was answered with the pipeline's own promotion, which a later hold still stops.
	joined bool
	// changed is set if its rollout has replaced another release.
	changed bool
	// overruled is set if it must not start, and excused if it need not.
	overruled, excused bool
	// approvedWith is the version of the secret at its approval, and resumes is the hold that production had then.
	approvedWith int
	resumes      string
}

// margin covers the milliseconds that log entries take.
const margin = 5 * time.Second

func newLedger(b *bed, rules weekPolicy) *ledger {
	return &ledger{
		cluster: b, rules: rules, secret: 1, parents: map[string]string{}, decisions: map[string]*decision{},
		wishes: map[string]bool{}, wished: map[string]bool{}, soaked: map[string]time.Duration{},
		seen: map[string]int{}, violations: map[string]string{},
	}
}

func (l *ledger) violate(oracle, format string, args ...any) {
	if l.violations[oracle] == "" {
		l.violations[oracle] = fmt.Sprintf("at %s, %s", l.cluster.now.Format(time.DateTime), fmt.Sprintf(format, args...))
	}
}

func held(v *state.View, k service.Key) bool {
	return v.Pipeline("api").Stages[k.Environment].Hold != ""
}

// descends reports whether head contains another commit.
func (l *ledger) descends(head, commit string) bool {
	for head != "" && head != commit {
		head = l.parents[head]
	}
	return head != ""
}

// advances reports whether a commit adds to what a key serves, and removes nothing.
func (l *ledger) advances(k service.Key, commit string) bool {
	current := serving(l.cluster.view(), k)
	return current == nil || (current.Source.SHA != commit && l.descends(commit, current.Source.SHA))
}

// called records a user's call, with the promotion that answered it or nil.
func (l *ledger) called(req Request, answer *promotion.Promotion) {
	if answer == nil || answer.State == promotion.Refused {
		l.refusedCall(req, answer)
		return
	}
	d := l.decisionOf(answer)
	if d.asked {
		l.seen["a repeated request"]++
	}
	l.clock++
	d.at = l.clock
	d.asked = true
	d.joined = answer.Automatic
	d.rollback = req.Via == promotion.ViaRollback
	d.breakGlass = d.breakGlass || req.BreakGlass
	d.overruled = false
	d.excused = false
	if req.Key == beta {
		l.head = ""
	} else {
		l.wished[d.release.ID] = true
		delete(l.wishes, d.release.ID)
	}
	if d.rolledOut {
		l.overrule(d)
	}
}

func (l *ledger) refusedCall(req Request, answer *promotion.Promotion) {
	l.seen["a refusal"]++
	if answer != nil {
		l.decisionOf(answer).refused = true
	}
	named := req.Via == promotion.ViaPromote && req.Release != ""
	if named && (req.Key == beta || req.BreakGlass || l.soakOf(req.Release) > weekSoak+margin) {
		l.violate("gates", "a request for %s in %s was refused: %+v", l.cluster.view().Release(req.Release).Name(), req.Key, answer)
	}
}

func (l *ledger) approved(p *promotion.Promotion) {
	d := l.decisionOf(p)
	d.approvedWith = l.secret
	d.resumes = l.cluster.view().Pipeline("api").Stages["prod"].Hold
}

func (l *ledger) decisionOf(p *promotion.Promotion) *decision {
	if l.decisions[p.ID] == nil {
		l.clock++
		l.decisions[p.ID] = &decision{key: p.Key, release: l.cluster.view().Release(p.Release), at: l.clock}
	}
	return l.decisions[p.ID]
}

// observe compares what the environments list and serve before and after a change.
func (l *ledger) observe(before, after *state.View) {
	for _, p := range after.OpenPromotions() {
		l.decisionOf(p)
	}
	l.observeSoak(before, after)
	for _, k := range []service.Key{beta, prod} {
		was, now := before.Service(k), after.Service(k)
		if now != nil && now.Target != 0 && before.Deployment(k, now.Target) == nil {
			l.started(before, after.Deployment(k, now.Target))
		}
		if was != nil && was.Current != now.Current {
			l.rolledOut(serving(before, k), after.Deployment(k, now.Current))
		} else if was != nil && was.Target != 0 && now.Target == 0 && k == prod {
			l.seen["a failed rollout"]++
		}
	}
}

// observeSoak counts the time for which a verified release runs in beta.
func (l *ledger) observeSoak(before, after *state.View) {
	r := serving(after, beta)
	if r == nil {
		return
	}
	if l.soaking != "" {
		l.soaked[l.soaking] = l.soakOf(l.soaking)
	}
	_, verified := l.soaked[r.ID]
	p := before.ActivePromotion(beta)
	if !verified && p != nil && after.Promotion(p.ID).State == promotion.Succeeded {
		verified = true
		l.soaked[r.ID] = 0
	}
	l.soaking = ""
	if verified {
		l.soaking = r.ID
		l.soakingSince = l.cluster.now
	}
}

func (l *ledger) soakOf(release string) time.Duration {
	if release == l.soaking {
		return l.soaked[release] + l.cluster.now.Sub(l.soakingSince)
	}
	return l.soaked[release]
}

func (l *ledger) inWindow() bool {
	hour := l.cluster.now.Hour()
	return hour >= windowOpens && hour < windowEnds
}

// closedGate returns the gate of production that keeps a decision from starting, or "". slack is added to its soak time.
func (l *ledger) closedGate(v *state.View, d *decision, slack time.Duration) string {
	switch {
	case d.key == beta || d.breakGlass || (d.rollback && !l.rules.slowRollback):
		return ""
	case !l.inWindow():
		return "the deploy window"
	case d.rollback:
		return ""
	case l.soakOf(d.release.ID)+slack < weekSoak:
		return "the soak time"
	case l.rules.approvals && d.approvedWith != l.secret:
		return "the approval"
	case l.rules.manual && !d.asked:
		return "the manual gate"
	case (!d.asked || d.joined) && held(v, prod) && d.resumes != v.Pipeline("api").Stages["prod"].Hold:
		return "the hold"
	}
	return ""
}

// started judges the order and the gates.
func (l *ledger) started(before *state.View, deployment *service.Deployment) {
	oldest := l.secret
	if deployment.Kind == service.KindRollback {
		oldest = l.oldestSecret
	}
	if deployment.Secrets[0].Version < oldest {
		l.violate("gates", "a %s in %s has version %d of the secret instead of %d", deployment.Kind, deployment.Key, deployment.Secrets[0].Version, oldest)
	}
	d := l.decisions[deployment.ID]
	if d == nil { // a restart, or the rollback after a failed verification
		return
	}
	d.started = true
	if d.key == beta {
		l.tried = append(l.tried, d.release.Source.SHA)
	} else {
		l.wished[d.release.ID] = true
		delete(l.wishes, d.release.ID)
	}
	current := serving(before, d.key)
	if d.overruled && current.ID != d.release.ID {
		l.violate("order", "%s replaces %s in %s, which was decided later: %s", d.release.Name(), current.Name(), d.key, l.cluster.history(d.key))
	}
	if d.refused {
		l.violate("gates", "%s starts although its request was refused", d.release.Name())
	}
	gate := l.closedGate(before, d, margin)
	if gate != "" {
		l.violate("gates", "%s starts in spite of %s", d.release.Name(), gate)
	}
}

// rolledOut judges the history. from may be nil.
func (l *ledger) rolledOut(from *service.Release, deployment *service.Deployment) {
	to, d := l.cluster.view().Release(deployment.Release), l.decisions[deployment.ID]
	if from != nil && !l.descends(to.Source.SHA, from.Source.SHA) {
		switch {
		case d != nil && d.asked:
			l.seen["a deliberate removal of commits"]++
		case d != nil || !l.cluster.badTests[from.Source.SHA]:
			l.violate("history", "%s of %s removes commits of %s from %s unasked", to.Name(), to.Source.Ref, from.Name(), deployment.Key)
		}
	}
	if d == nil {
		return
	}
	if d.key == prod {
		l.seen["a rollout in production"]++
	}
	d.rolledOut = true
	d.changed = from == nil || from.ID != to.ID
	l.overrule(d)
}

// overrule notes what the rollout of a decision means for the others.
func (l *ledger) overrule(d *decision) {
	commit := d.release.Source.SHA
	// The pipeline may replace the commits that a release contains, and with new code of main also any other.
	mayReplace := func(r *service.Release) bool {
		return d.asked || l.descends(commit, r.Source.SHA) || (d.release.Source.Branch == "main" && !l.descends(r.Source.SHA, commit))
	}
	for _, other := range l.decisions {
		if other.key != d.key || other.at >= d.at {
			continue
		}
		matters := d.changed || d.rollback || (d.asked && other.asked)
		other.overruled = other.overruled || (matters && (d.asked || l.descends(commit, other.release.Source.SHA)))
		other.excused = other.excused || mayReplace(other.release)
	}
	if d.key == prod {
		maps.DeleteFunc(l.wishes, func(id string, _ bool) bool {
			r, waiting := l.cluster.view().Release(id), l.pipelineDecision(id)
			return r == nil || (mayReplace(r) && (waiting.at < d.at || r.Number < d.release.Number))
		})
	}
}

// pipelineDecision returns the pipeline's promotion of a release to production. It is blank if none has appeared.
func (l *ledger) pipelineDecision(release string) *decision {
	for _, d := range l.decisions {
		if d.key == prod && d.release.ID == release && !d.asked && !d.refused {
			return d
		}
	}
	return &decision{key: prod, release: l.cluster.view().Release(release)}
}

// checkProgress is the progress oracle. The cluster is at rest.
func (l *ledger) checkProgress() {
	v := l.cluster.view()
	for _, d := range l.decisions {
		if d.asked && !d.started && !d.excused && l.closedGate(v, d, -margin) == "" {
			l.stuck("the request for "+d.release.Name(), d.key)
		}
	}
	l.wish(serving(v, beta))
	for id := range l.wishes {
		r := v.Release(id)
		if r != nil && l.advances(prod, r.Source.SHA) && l.closedGate(v, l.pipelineDecision(id), -margin) == "" {
			l.stuck(r.Name(), prod)
		}
	}
	tried := slices.ContainsFunc(l.tried, func(commit string) bool { return l.descends(commit, l.head) })
	if l.head != "" && !tried && !held(v, beta) && l.advances(beta, l.head) {
		l.stuck("the head of main", beta)
	}
}

// wish notes that the release of beta, which may be nil, is due in production, unless production has been offered a later one.
func (l *ledger) wish(r *service.Release) {
	if r == nil || l.soaking != r.ID || l.wished[r.ID] {
		return
	}
	l.wished[r.ID] = true
	for _, d := range l.decisions {
		isSideBranch := d.release.Source.Branch != "main" && !l.descends(d.release.Source.SHA, r.Source.SHA)
		if d.key == prod && d.release.Number > r.Number && !isSideBranch {
			return
		}
	}
	l.wishes[r.ID] = true
	// Only so many promotions wait.
	maps.DeleteFunc(l.wishes, func(id string, _ bool) bool {
		old := l.cluster.view().Release(id)
		return old == nil || old.Number < r.Number-maxOvertaken
	})
}

func (l *ledger) stuck(what string, k service.Key) {
	var messages []string
	for _, p := range l.cluster.view().OpenPromotions() {
		messages = append(messages, p.String()+": "+p.Message)
	}
	l.violate("progress", "%s meets every gate of %s and does not start: %s; waiting for %q", what, k, l.cluster.history(k), messages)
}
