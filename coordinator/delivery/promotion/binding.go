package promotion

import "github.com/slipway-ci/slipway/shared/ci"

// Binding names the linked repository and directory that a service belongs to. It outlives
// the link, so that linking the same directory again keeps the service.
type Binding struct {
	Repo ci.RepoID
	URL  string
	Dir  string `json:",omitempty"`
	// AnyDir is set if the link was removed before its directory was recorded.
	AnyDir bool `json:",omitempty"`
}

// BindingOf returns the binding to a link.
func BindingOf(r *ci.Repo) Binding { return Binding{Repo: r.ID, URL: r.URL, Dir: r.Dir} }

// Matches reports whether a link is of the bound repository and directory.
func (b Binding) Matches(r *ci.Repo) bool {
	canonical := ci.CanonicalRepo(b.URL) // a local path has none
	same := r.URL == b.URL || canonical != "" && canonical == ci.CanonicalRepo(r.URL)
	return r.ID == b.Repo || same && (b.AnyDir || r.Dir == b.Dir)
}

// String returns the repository's URL, followed by the directory if there is one.
func (b Binding) String() string {
	if b.Dir == "" {
		return ci.RedactRepo(b.URL)
	}
	return ci.RedactRepo(b.URL) + " (" + b.Dir + ")"
}
