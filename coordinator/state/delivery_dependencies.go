package state

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

func init() { addOp[SetDependencies](changesLevel) }

const (
	changesLevel = 5
	// DependenciesTable names the dependencies of pull requests in Changes.Tables.
	DependenciesTable = "dependency"
	// MaxDependencies is how many pull requests one description may name.
	MaxDependencies = 20
	// dependencyLife is how long a row is kept after its last change. A poll restores that of an open pull request.
	dependencyLife = 365 * 24 * time.Hour

	dependenciesByAge    = 0 // time, key
	dependenciesByTarget = 1 // key of the dependency, key
)

// PullID identifies a pull request. It is the same for all links of a repository, and survives a rename.
type PullID struct {
	Forge   string
	ForgeID int64
	Number  int
}

// PullOf returns the ID of a pull request of a link's repository.
func PullOf(r *ci.Repo, number int) PullID { return PullID{r.Forge, r.ForgeID, number} }

func (id PullID) repoKey() string { return id.Forge + "/" + strconv.FormatInt(id.ForgeID, 10) }

func (id PullID) key() string { return pullKey(id.repoKey(), id.Number) }

// Dependency is one entry of a Depends-On line. It has either a Pull or a Problem.
type Dependency struct {
	Pull    PullID `json:",omitzero"`
	Problem string `json:",omitempty"`
	// Warning is set if Problem is about text that only resembles a Depends-On line. It closes no gate.
	Warning bool `json:",omitempty"`
}

// DependentPull is a pull request whose description names others.
type DependentPull struct {
	Pull PullID
	On   []Dependency
	// MergeCommit is empty until the leader has seen the merge.
	MergeCommit string `json:",omitempty"`
	Updated     ci.ClusterTime
	// Landings has one entry for each branch that the pull request has reached.
	Landings []Landing `json:",omitempty"`
	// Closed is set if the pull request was closed without a merge. A cherry-pick can still ship its commits.
	Closed bool `json:",omitempty"`
}

var dependencyTable = register(tableSpec[string, *DependentPull]{
	name: DependenciesTable, field: func(t *tables) **table[string, *DependentPull] { return &t.dependents },
	less: cmp.Less[string], key: func(d *DependentPull) string { return d.Pull.key() }, watched: true,
	indexes: indexed(func(d *DependentPull, emit func(string)) {
		emit(join(sortable(d.Updated), d.Pull.key()))
	}, func(d *DependentPull, emit func(string)) {
		for _, on := range d.On {
			if on.Problem == "" {
				emit(join(on.Pull.key(), d.Pull.key()))
			}
		}
	}),
	sweep: func(t *tables, now ci.ClusterTime, limit int) {
		for _, s := range expiredKeys(t.dependents.indexes[dependenciesByAge], now, dependencyLife, limit) {
			t.dependents.delete(afterTime(s))
		}
	},
})

// SetDependencies records what the description of a pull request names. An empty list deletes the record.
type SetDependencies struct {
	Link        ci.RepoID
	Number      int
	On          []Dependency `json:",omitempty"`
	MergeCommit string       `json:",omitempty"`
	Closed      bool         `json:",omitempty"`
}

// Name returns "pull_request.dependencies".
func (*SetDependencies) Name() string { return "pull_request.dependencies" }

// Differs reports whether the op would change the record of a link's pull request.
func (o *SetDependencies) Differs(v *View, r *ci.Repo) bool {
	old := GraphOf(v).DependentPull(PullOf(r, o.Number))
	if old == nil {
		return len(o.On) > 0
	}
	return !slices.Equal(old.On, o.On) || old.MergeCommit != o.MergeCommit || old.Closed != o.Closed
}

func (o *SetDependencies) apply(x *tx) error {
	r, err := x.repo(o.Link)
	if err != nil {
		return err
	}
	if r.Forge == "" || len(o.On) > MaxDependencies+1 {
		return ci.Errorf(ci.Invalid, "cannot record %d dependencies of pull request %d of %s", len(o.On), o.Number, r)
	}
	if !o.Differs(x.view(), r) {
		return nil
	}
	id := PullOf(r, o.Number)
	before := GraphOf(x.view()).describe(id)
	x.refreshChanges(id)
	if len(o.On) == 0 {
		x.t.dependents.delete(id.key())
	} else {
		row := &DependentPull{Pull: id, On: o.On, MergeCommit: o.MergeCommit, Closed: o.Closed, Updated: max(x.stamp.Cluster, 1)}
		old := GraphOf(x.view()).DependentPull(id)
		if old != nil {
			row.Landings = old.Landings
		}
		x.t.dependents.put(id.key(), row)
	}
	x.refreshChanges(id)
	after := GraphOf(x.view()).describe(id)
	if after != before {
		x.recordPull(r, ci.AuditEntry{Before: before, After: after})
	}
	return nil
}

// Graph reads the dependencies between pull requests.
type Graph struct{ v *View }

// GraphOf returns the dependencies in a view.
func GraphOf(v *View) Graph { return Graph{v} }

// Links returns the links to the repository of a pull request, oldest first.
func (g Graph) Links(id PullID) []*ci.Repo {
	return g.v.Links(&ci.Repo{Forge: id.Forge, ForgeID: id.ForgeID})
}

// Name returns OWNER/REPO#NUMBER.
func (g Graph) Name(id PullID) string {
	links := g.Links(id)
	if len(links) == 0 {
		return fmt.Sprintf("#%d of an unlinked repository", id.Number)
	}
	return fmt.Sprintf("%s#%d", links[0].Name, id.Number)
}

// Head returns what the links have last processed of a pull request, or nil.
func (g Graph) Head(id PullID) (found *ci.Head) {
	for _, link := range g.Links(id) {
		h := g.v.Head(link.ID, ci.PullRef(id.Number))
		if h == nil || h.Pull == nil {
			continue
		}
		if found == nil || h.Version > found.Version {
			found = h
		}
	}
	return found
}

// DependentPull returns the record of a pull request, or nil if it depends on nothing.
func (g Graph) DependentPull(id PullID) *DependentPull {
	d, _ := g.v.t.dependents.get(id.key())
	return d
}

// On returns what a pull request names.
func (g Graph) On(id PullID) []Dependency {
	d := g.DependentPull(id)
	if d == nil {
		return nil
	}
	return d.On
}

// Dependents returns the records of a link's repository, by number.
func (g Graph) Dependents(r *ci.Repo) []*DependentPull {
	_, rows := repoRows(g.v.t.dependents, ci.RepoID(PullOf(r, 0).repoKey()))
	return rows
}

func (g Graph) describe(id PullID) string {
	var names []string
	for _, d := range g.On(id) {
		switch {
		case d.Warning:
		case d.Problem != "":
			names = append(names, "an invalid entry")
		default:
			names = append(names, g.Name(d.Pull))
		}
	}
	return g.Name(id) + " depends on " + cmp.Or(strings.Join(names, ", "), "nothing")
}

// Closure returns a pull request and all that it depends on, directly or not, nearest first.
func (g Graph) Closure(id PullID) []PullID {
	return reachable(id, func(from PullID) (next []PullID) {
		for _, d := range g.On(from) {
			if d.Problem == "" {
				next = append(next, d.Pull)
			}
		}
		return next
	})
}

// dependentsOn returns a pull request and all that depend on it, directly or not.
func (g Graph) dependentsOn(id PullID) []PullID {
	return reachable(id, func(from PullID) (next []PullID) {
		prefix := from.key() + sep
		for _, s := range keysUnder(g.v.t.dependents.indexes[dependenciesByTarget], prefix) {
			d, _ := g.v.t.dependents.get(strings.TrimPrefix(s, prefix))
			next = append(next, d.Pull)
		}
		return next
	})
}

func reachable(start PullID, neighbors func(PullID) []PullID) []PullID {
	list := []PullID{start}
	seen := map[PullID]bool{start: true}
	for i := 0; i < len(list); i++ {
		for _, next := range neighbors(list[i]) {
			if !seen[next] {
				seen[next] = true
				list = append(list, next)
			}
		}
	}
	return list
}

// Cycle returns the path from a pull request into a cycle, such as "a#1 → b#2 → a#1", or "".
// on replaces the record of that pull request, which may be older than its description.
func (g Graph) Cycle(id PullID, on []Dependency) string {
	var path []PullID
	finished := map[PullID]bool{}
	var visit func(at PullID, on []Dependency) bool
	visit = func(at PullID, on []Dependency) bool {
		repeated := slices.Contains(path, at)
		path = append(path, at)
		if repeated {
			return true
		}
		for _, d := range on {
			if d.Problem == "" && !finished[d.Pull] && visit(d.Pull, g.On(d.Pull)) {
				return true
			}
		}
		finished[at] = true
		path = path[:len(path)-1]
		return false
	}
	if !visit(id, on) {
		return ""
	}
	names := make([]string, len(path))
	for i, step := range path {
		names[i] = g.Name(step)
	}
	return strings.Join(names, " → ")
}
