package state

import (
	"cmp"
	"fmt"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
)

func init() {
	addOp[ServeLabel](10)
	addOp[UnserveLabel](10)
	addOp[SetLabelWebhook](10)
	addOp[HintJob](10)
}

// The snapshot names of the tables, for Changes.Tables.
const (
	ServedLabelsTable = "servedlabel"
	JobHintsTable     = "jobhint"
)

const (
	// MaxLabelRunners is the largest ci.ServedLabel.Max.
	MaxLabelRunners = 1000
	// maxTenantLabels keeps one tenant from using up the polls of a forge.
	maxTenantLabels = 100
	// jobHintLife is how long a hint waits for a leader. Polling finds the job after that.
	jobHintLife = time.Minute

	jobHintsByAge = 0 // time, key
)

// servedLabelName leaves out the colon, which Gitea's runner reads as a separator, and upper case, which only Gitea distinguishes.
var servedLabelName = lazyregexp.New(`^[a-z0-9][a-z0-9._-]{0,49}$`)

func labelRowKey(k ci.LabelKey) string { return join(k.Forge, string(k.Scope), k.Label) }

var servedLabelTable = register(tableSpec[string, *ci.ServedLabel]{
	name: ServedLabelsTable, field: func(t *tables) **table[string, *ci.ServedLabel] { return &t.servedLabels },
	less: cmp.Less[string], key: func(l *ci.ServedLabel) string { return labelRowKey(l.Key) }, watched: true,
})

// ServedLabels returns all labels, sorted by forge, scope and name.
func ServedLabels(v *View) []*ci.ServedLabel { return rowsOf(v.t.servedLabels) }

// ServedLabelOf returns a label, or nil.
func ServedLabelOf(v *View, key ci.LabelKey) *ci.ServedLabel {
	l, _ := v.t.servedLabels.get(labelRowKey(key))
	return l
}

// ServeLabel adds a label, or replaces its settings.
type ServeLabel struct{ Label ci.ServedLabel }

// Name returns "actions.serve".
func (*ServeLabel) Name() string { return "actions.serve" }

func (o *ServeLabel) apply(x *tx) error {
	l := o.Label
	err := CheckServedLabel(x.view(), &l)
	if err != nil {
		return err
	}
	entry := ci.AuditEntry{Tenant: l.Tenant, After: describeServedLabel(&l)}
	old := ServedLabelOf(x.view(), l.Key)
	if old != nil {
		entry.Before = describeServedLabel(old)
	}
	x.t.servedLabels.put(labelRowKey(l.Key), &l)
	x.record(entry, false)
	return nil
}

// CheckServedLabel returns why ServeLabel would refuse a label, or nil.
func CheckServedLabel(v *View, l *ci.ServedLabel) error {
	f := v.Forge(l.Key.Forge)
	switch {
	case f == nil:
		return ci.FieldErrorf(ci.NotFound, "url", "there is no forge %q", l.Key.Forge)
	case v.Tenant(l.Tenant) == nil:
		return ci.FieldErrorf(ci.NotFound, "tenant", "there is no tenant %q", l.Tenant)
	case !servedLabelName.MatchString(l.Key.Label):
		return ci.FieldErrorf(ci.Invalid, "label",
			"%q cannot be a label: use up to 50 lower-case letters, digits and the characters ._-, such as slipway", ci.Cut(l.Key.Label, 80))
	case l.Max < 1 || l.Max > MaxLabelRunners:
		return ci.FieldErrorf(ci.Invalid, "max", "the maximum number of runners must be between 1 and %d, not %d", MaxLabelRunners, l.Max)
	case l.RunnerImage != "" && f.Kind != ci.ForgeGitea:
		return ci.FieldErrorf(ci.Invalid, "runner_image", "only Gitea has a separate runner image; GitHub's runner program must be in the image of the jobs")
	}
	runnerImage, jobImage := l.Images(f.Kind)
	for _, image := range []string{runnerImage, jobImage} {
		problem := runnerProblem(ci.ActionsRunner{Labels: []string{l.Key.Label}, Image: image, Queue: l.Queue, Tags: l.Tags, Resources: l.Resources})
		if problem != "" {
			return ci.Errorf(ci.Invalid, "the runner %s", problem)
		}
	}
	return checkOtherLabels(v, l)
}

// checkOtherLabels gives each job one label. The forge chooses the runner, so two labels that cover a job would send it to either tenant.
func checkOtherLabels(v *View, l *ci.ServedLabel) error {
	own := 0
	for _, other := range ServedLabels(v) {
		sameName := other.Key.Forge == l.Key.Forge && other.Key.Label == l.Key.Label
		overlaps := other.Key.Scope.Covers(string(l.Key.Scope)) || l.Key.Scope.Covers(string(other.Key.Scope))
		switch {
		case other.Key == l.Key && other.Tenant == l.Tenant:
		case other.Key == l.Key:
			return ci.FieldErrorf(ci.Conflict, "label", "another tenant serves the %s; remove it there first, or choose another label", l.Key)
		case sameName && overlaps:
			return ci.FieldErrorf(ci.Conflict, "label", "the fleet already serves the %s, whose runners would take the same jobs; choose another label", other.Key)
		case other.Tenant == l.Tenant:
			own++
		}
	}
	if own >= maxTenantLabels {
		return ci.Errorf(ci.Exhausted, "tenant %s serves %d labels, which is the limit; serve an organization instead of its repositories", l.Tenant, own)
	}
	return nil
}

func describeServedLabel(l *ci.ServedLabel) string {
	return fmt.Sprintf("%s on %s: at most %d runners (image %q, runner image %q, queue %q, tags %v, resources %+v)",
		l.Key, l.Key.Forge, l.Max, l.Image, l.RunnerImage, l.Queue, l.Tags, l.Resources)
}

// UnserveLabel removes a label. Its runners finish the jobs that they have.
type UnserveLabel struct{ Key ci.LabelKey }

// Name returns "actions.unserve".
func (*UnserveLabel) Name() string { return "actions.unserve" }

func (o *UnserveLabel) apply(x *tx) error {
	l := ServedLabelOf(x.view(), o.Key)
	if l == nil {
		return ErrNotServed(o.Key)
	}
	x.t.servedLabels.delete(labelRowKey(o.Key))
	x.record(ci.AuditEntry{Tenant: l.Tenant, Before: describeServedLabel(l)}, false)
	return nil
}

// ErrNotServed is the error for a label that does not exist, or that the caller may not see.
func ErrNotServed(key ci.LabelKey) error {
	return ci.FieldErrorf(ci.NotFound, "label", "the fleet does not serve the %s; `slipway actions serve ls` lists the labels", key)
}

// SetLabelWebhook records that the leader has installed a label's webhook again.
type SetLabelWebhook struct {
	Key ci.LabelKey
	URL string
}

// Name returns "actions.webhook".
func (*SetLabelWebhook) Name() string { return "actions.webhook" }

func (o *SetLabelWebhook) apply(x *tx) error {
	old := ServedLabelOf(x.view(), o.Key)
	if old == nil {
		return ErrNotServed(o.Key)
	}
	l := *old
	l.Webhook, l.WebhookStale = o.URL, false
	x.t.servedLabels.put(labelRowKey(o.Key), &l)
	return nil
}

// markLabelWebhooksStale follows a change of a forge's webhook secret.
func (x *tx) markLabelWebhooksStale(forge string) {
	for _, old := range ServedLabels(x.view()) {
		if old.Key.Forge == forge && old.Webhook != "" {
			l := *old
			l.WebhookStale = true
			x.t.servedLabels.put(labelRowKey(l.Key), &l)
		}
	}
}

// JobHint says that a webhook has named a job. The leader then reads the job from the forge.
type JobHint struct {
	Forge, Repo string
	Job         int64
	// Index and At are those of the log entry.
	Index uint64
	At    ci.ClusterTime
}

func (h *JobHint) key() string { return join(h.Forge, fmt.Sprint(h.Job)) }

var jobHintTable = register(tableSpec[string, *JobHint]{
	name: JobHintsTable, field: func(t *tables) **table[string, *JobHint] { return &t.jobHints },
	less: cmp.Less[string], key: (*JobHint).key, watched: true,
	indexes: indexed(func(h *JobHint, emit func(string)) { emit(join(sortable(h.At), h.key())) }),
	sweep: func(t *tables, now ci.ClusterTime, limit int) {
		for _, s := range expiredKeys(t.jobHints.indexes[jobHintsByAge], now, jobHintLife, limit) {
			t.jobHints.delete(afterTime(s))
		}
	},
})

// JobHints returns the recent hints of all forges.
func JobHints(v *View) []*JobHint { return rowsOf(v.t.jobHints) }

// HintJob stores a JobHint.
type HintJob struct {
	Forge, Repo string
	Job         int64
}

// Name returns "actions.hint".
func (*HintJob) Name() string { return "actions.hint" }

func (o *HintJob) apply(x *tx) error {
	h := &JobHint{Forge: o.Forge, Repo: o.Repo, Job: o.Job, Index: x.index, At: max(x.stamp.Cluster, 1)}
	x.t.jobHints.put(h.key(), h)
	return nil
}
