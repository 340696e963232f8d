package archive

import (
	"crypto/sha256"
	"encoding/hex"
	"net/url"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// entry is one line of the index: "RUN TENANT COMMIT TERM TERM ... \n". Each term is a short hash of a field that
// cannot change, so entries only select the records to read, and the records decide.
type entry string

const (
	// indexedSHA is how many characters of a commit an entry has.
	indexedSHA = 10
	// anyCommit stands in the entry of a record that could not be read. It matches every query, so that a lookup
	// fails instead of missing the run.
	anyCommit = "?"
)

func term(field, value string) string {
	sum := sha256.Sum256([]byte(field + "\x00" + value))
	return " " + hex.EncodeToString(sum[:4])
}

// termsOf returns the terms that a run needs to match a filter and labels.
func termsOf(f state.RunFilter, labels map[string]string) (terms []string) {
	for field, value := range map[string]string{"workflow": f.Workflow, "branch": f.Branch, "creator": f.CreatedBy, "repo": f.Repo} {
		if value != "" {
			terms = append(terms, term(field, value))
		}
	}
	for key, value := range labels {
		terms = append(terms, term("label "+key, value))
	}
	slices.Sort(terms)
	return terms
}

// commitField escapes the start of a commit, which a caller of the API has chosen.
func commitField(sha string) string { return url.QueryEscape(sha[:min(len(sha), indexedSHA)]) }

func newEntry(p place, fields string) entry {
	return entry(string(p.run) + " " + string(p.tenant) + " " + fields + " \n")
}

func entryOf(r *ci.Run) entry {
	own := state.RunFilter{Workflow: r.Workflow.Name, Branch: r.Source.Branch, CreatedBy: r.CreatedBy.Name, Repo: ci.RepoName(r.Source, r.Change)}
	return newEntry(place{r.Tenant, r.ID}, commitField(r.Source.SHA)+strings.Join(termsOf(own, r.Labels), ""))
}

// split returns the entry's run, and its commit and terms.
func (e entry) split() (p place, fields string) {
	run, rest, _ := strings.Cut(string(e), " ")
	tenant, fields, _ := strings.Cut(rest, " ")
	return place{ci.TenantID(tenant), ci.RunID(run)}, fields
}

func (e entry) run() ci.RunID {
	p, _ := e.split()
	return p.run
}

// selector is a query's condition on the fields of entries. One of its alternatives must hold.
type selector []alternative

type alternative struct {
	commit string
	terms  []string
}

func selectorOf(q Query) (s selector) {
	filters := q.Filters
	if len(filters) == 0 {
		filters = []state.RunFilter{{}}
	}
	for _, f := range filters {
		s = append(s, alternative{commitField(f.SHA), termsOf(f, q.Labels)})
	}
	return s
}

func (s selector) selects(fields string) bool {
	lacks := func(term string) bool { return !strings.Contains(fields, term) }
	for _, a := range s {
		if strings.HasPrefix(fields, a.commit) && !slices.ContainsFunc(a.terms, lacks) {
			return true
		}
	}
	return strings.HasPrefix(fields, anyCommit)
}
