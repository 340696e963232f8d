package decide

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Workflow identifies a workflow. Its name does not: many repositories have a "build".
type Workflow struct {
	Link *ci.Repo
	File string
}

// Catalog is what resolves the entries of one link's on.workflow.
type Catalog struct {
	// Own is the link whose file has the entries.
	Own *ci.Repo
	// Links are the links of the entry's tenant, each with its Workflows.
	Links []*ci.Repo
	// Named reports whether a user's name for a repository means a link.
	Named func(r *ci.Repo, name string) bool
}

// Resolve returns the workflow that an entry names. Without repo and path it is the one
// in the own link, else in the own repository, else the only one in the tenant.
func (c Catalog) Resolve(on ci.WorkflowTrigger) (Workflow, error) {
	var found []Workflow
	for _, r := range c.Links {
		switch {
		case on.Repo != "" && !c.Named(r, on.Repo):
		case on.Path != "" && (on.Path != cmp.Or(r.Dir, ".") || on.Repo == "" && !SameRepository(r, c.Own)):
		default:
			found = append(found, named(r, on.Workflow, r.ID == c.Own.ID)...)
		}
	}
	found = prefer(found, func(w Workflow) bool { return w.Link.ID == c.Own.ID })
	found = prefer(found, func(w Workflow) bool { return SameRepository(w.Link, c.Own) })
	switch len(found) {
	case 0:
		where := cmp.Or(path.Join(on.Repo, on.Path), "tenant "+string(cmp.Or(on.Tenant, c.Own.Tenant)))
		return Workflow{}, fmt.Errorf("%s has no linked workflow %q", where, on.Workflow)
	case 1:
		return found[0], nil
	}
	remedy := "add repo or path to on.workflow"
	if found[0].Link == found[1].Link {
		remedy = "give them different names"
	}
	return Workflow{}, fmt.Errorf("%d workflows are named %q; %s", len(found), on.Workflow, remedy)
}

// named returns the workflows of a link that have a name or, with byFile, that file name. Of
// several with one name, one in .slipway wins, and then the one whose file is named after it.
func named(r *ci.Repo, name string, byFile bool) (found []Workflow) {
	for _, w := range r.Workflows {
		if w.Name == name || byFile && path.Base(w.File) == name {
			found = append(found, Workflow{r, w.File})
		}
	}
	found = prefer(found, func(w Workflow) bool { return ci.ActionsPath(w.File) == "" })
	return prefer(found, func(w Workflow) bool {
		base := path.Base(w.File)
		return base == name || strings.TrimSuffix(base, path.Ext(base)) == name
	})
}

// prefer returns the workflows that meet a condition, or all if none does.
func prefer(all []Workflow, better func(Workflow) bool) []Workflow {
	if !slices.ContainsFunc(all, better) {
		return all
	}
	return slices.DeleteFunc(all, func(w Workflow) bool { return !better(w) })
}

// SameRepository reports whether two links are of one repository.
func SameRepository(a, b *ci.Repo) bool {
	return cmp.Or(ci.CanonicalRepo(a.URL), a.URL) == cmp.Or(ci.CanonicalRepo(b.URL), b.URL)
}

// Listener returns what the state needs to queue deliveries for an entry of a file. The
// state matches by name; Resolve then decides.
func (c Catalog) Listener(file string, on ci.WorkflowTrigger) ci.RepoListener {
	l := ci.RepoListener{File: file, On: ci.WorkflowTrigger{Tenant: cmp.Or(on.Tenant, c.Own.Tenant), Workflow: on.Workflow, States: on.States}}
	if w, err := c.Resolve(on); err == nil {
		l.Local = w.Link.ID == c.Own.ID
		l.On.Workflow = w.Link.Workflows[slices.IndexFunc(w.Link.Workflows, func(o ci.RepoWorkflow) bool { return o.File == w.File })].Name
	}
	return l
}
