package state

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

func init() { addOp[RecordJobPush](4) }

const (
	// jobPushLife is how long a push is remembered. The triggers see it much sooner, unless the forge is down.
	jobPushLife = 7 * 24 * time.Hour
	// jobTagLife is how long any change of a tag counts as that of the job, since its commit is not known.
	jobTagLife = 15 * time.Minute
	// maxJobPushes is the maximum number of remembered refs of one repository.
	maxJobPushes = 1000

	jobPushesByAge = 0 // time, key
)

// jobPush is the last change of a ref that a job made with its GITHUB_TOKEN.
type jobPush struct {
	Repo   string // see jobPushRepo
	Ref    string
	Commit string // empty for a tag, whose object need not be a commit
	At     ci.ClusterTime
}

func jobPushRepo(r *ci.Repo) string { return fmt.Sprintf("%s %d", r.Forge, r.ForgeID) }

func (p *jobPush) key() string { return join(p.Repo, p.Ref) }

var jobPushTable = register(tableSpec[string, *jobPush]{
	name: "jobpush", field: func(t *tables) **table[string, *jobPush] { return &t.jobPushes },
	less: cmp.Less[string], key: (*jobPush).key,
	indexes: indexed(func(p *jobPush, emit func(string)) { emit(join(sortable(p.At), p.key())) }),
	sweep: func(t *tables, now ci.ClusterTime, limit int) {
		for _, s := range expiredKeys(t.jobPushes.indexes[jobPushesByAge], now, jobPushLife, limit) {
			t.jobPushes.delete(afterTime(s))
		}
	},
})

// RecordJobPush records that a job is about to change a ref of its run's repository. The forge
// attributes the change to Slipway's account, so only this record says who is behind it.
type RecordJobPush struct {
	Run  ci.RunID
	Step string
	Ref  string
	// Object is the ref's new value: zeros for a deletion, and empty for the tag of a release.
	Object string `json:",omitempty"`
	// Contributors are the logins of everyone who has influenced the run, one on each line.
	Contributors string `json:",omitempty"`
}

// Name returns "actions.push".
func (*RecordJobPush) Name() string { return "actions.push" }

func (o *RecordJobPush) apply(x *tx) error {
	r, err := x.run(o.Run)
	if err != nil {
		return err
	}
	trigger := cmp.Or(r.Trigger, &ci.Trigger{})
	repo, err := x.repo(trigger.Repo)
	if err != nil {
		return err
	}
	p := &jobPush{Repo: jobPushRepo(repo), Ref: o.Ref, At: max(x.stamp.Cluster, 1)}
	others := 0
	x.t.jobPushes.ascend(join(p.Repo, ""), func(_ string, other *jobPush) bool {
		if other.Repo == p.Repo && other.Ref != p.Ref {
			others++
		}
		return other.Repo == p.Repo
	})
	if others >= maxJobPushes {
		return ci.Errorf(ci.Exhausted, "jobs have changed %d refs of %s within a week, which is the limit", maxJobPushes, repo.Name)
	}
	if strings.HasPrefix(o.Ref, branchPrefix) {
		p.Commit = o.Object
		// A user who controls the job's code must not be able to approve what it pushes.
		v, logins := x.view(), []string{trigger.Login}
		if trigger.PullRequest != 0 {
			logins = append(logins, v.PullContributors(repo, trigger.PullRequest)...)
		}
		logins = append(logins, v.BranchContributors(repo, r.Source.Branch)...)
		logins = append(logins, strings.Split(o.Contributors, "\n")...)
		for _, link := range v.ReposNamed(repo.Forge, repo.Name) {
			x.addContributors(link, o.Ref, nil, logins...)
		}
	}
	x.t.jobPushes.put(p.key(), p)
	x.record(ci.AuditEntry{
		Tenant: r.Tenant, Run: r.ID, Step: o.Step, SHA: r.Source.SHA, After: strings.TrimSpace(repo.Name + " " + o.Ref + " " + o.Object),
	}, true)
	return nil
}

// PushedByJob reports whether a job's GITHUB_TOKEN moved a branch to commit, or recently wrote a tag.
// As on GitHub, such a push starts no Actions workflow, so that a workflow that pushes does not loop.
func PushedByJob(v *View, r *ci.Repo, ref, commit string) bool {
	p, ok := v.t.jobPushes.get(join(jobPushRepo(r), ref))
	return ok && (p.Commit == commit || p.Commit == "" && v.t.meta.Stamp.Cluster < p.At+ci.ClusterTime(jobTagLife))
}
