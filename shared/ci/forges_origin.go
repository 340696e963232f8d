package ci

import (
	"cmp"
	"fmt"
	"strings"
)

// LinkKey identifies a linked repository and directory within a tenant. Unlike a RepoID, it stays
// the same when the repository is linked again or renamed on its forge.
type LinkKey string

// Key returns the link's key. It is empty for nil.
func (r *Repo) Key() LinkKey {
	if r == nil {
		return ""
	}
	repository := cmp.Or(CanonicalRepo(r.URL), r.URL)
	if r.ForgeID != 0 {
		repository = fmt.Sprintf("%s#%d", r.Forge, r.ForgeID)
	}
	return LinkKey(repository + linkKeySeparator + r.Dir)
}

// linkKeySeparator occurs neither in a clean directory nor at its start.
const linkKeySeparator = "//"

// Repository returns the part of the key that all links to one repository share.
func (k LinkKey) Repository() string {
	return string(k[:max(0, strings.LastIndex(string(k), linkKeySeparator))])
}

// WorkflowID identifies a workflow within a tenant. One that the server read is its link and file.
// One that a client submitted has only a name, and the repository that the client gave.
type WorkflowID struct {
	Link       RepoID
	File       string
	Repo, Name string
}

// WorkflowID returns the identity of the run's workflow. Use it wherever a workflow is a key.
func (r *Run) WorkflowID() WorkflowID {
	if r.Trigger != nil && r.Trigger.File != "" {
		return WorkflowID{Link: r.Trigger.Repo, File: r.Trigger.File}
	}
	return WorkflowID{Repo: cmp.Or(CanonicalRepo(r.Source.Repo), r.Source.Repo), Name: r.WorkflowLabel()}
}

// Directory returns the directory of a monorepo that the run's workflow belongs to. It is empty for the root.
func (r *Run) Directory() string {
	if r.Trigger != nil {
		return r.Trigger.Dir
	}
	return r.Dir
}

// WorkflowLabel returns the workflow's name for display, after its directory if it has one.
func (r *Run) WorkflowLabel() string {
	if r.Directory() == "" {
		return r.Workflow.Name
	}
	return r.Directory() + "/" + r.Workflow.Name
}

// Origin says where something that a run or a user has produced came from.
type Origin struct {
	// Link is empty unless the server read the workflow from a linked repository. Repo is its name for display.
	Link  LinkKey `json:",omitempty"`
	Repo  string  `json:",omitempty"`
	File  string  `json:",omitempty"` // of the workflow
	Ref   string  `json:",omitempty"`
	SHA   string  `json:",omitempty"`
	Trust Trust   `json:",omitempty"`
	Run   RunID   `json:",omitempty"`
	// By started the run, or acted without one. The other contributors follow from the commit.
	By     Actor         `json:",omitzero"`
	Manual []ManualInput `json:",omitempty"`
}

// Origin returns the origin of what the run produces. link is the link of its trigger, and may be nil.
func (r *Run) Origin(link *Repo) Origin {
	o := Origin{Ref: r.Source.Ref, SHA: r.Source.SHA, Trust: r.Trust, Run: r.ID, By: r.CreatedBy, Manual: r.ManualInputs()}
	if link != nil {
		o.Link = link.Key()
		o.Repo = link.String()
		o.File = r.Trigger.File
		o.Ref = cmp.Or(r.Trigger.From, o.Ref)
	}
	return o
}

// String returns a text such as "acme/base at 1a2b3c4".
func (o Origin) String() string {
	switch {
	case o.Repo != "":
		return fmt.Sprintf("%s at %.7s", o.Repo, o.SHA)
	case o.Run != "":
		return "run " + string(o.Run)
	default:
		return "a push by " + o.By.Name
	}
}

// ImageOrigin is the origin of one push of an image to the cluster's registry.
type ImageOrigin struct {
	Origin
	// Tag is the protected tag that the push has set, as NAME:TAG.
	Tag string `json:",omitempty"`
	// TakenFrom names the owner of Tag, if that was not Link. Since is the first commit at which Link set it.
	TakenFrom string `json:",omitempty"`
	Since     string `json:",omitempty"`
}

// UsedImage is an image that a release was made from.
type UsedImage struct {
	Name   string // the repository, with its registry
	Digest string
	// Released is set if this is the release's own image, which another run or a user has pushed.
	Released bool `json:",omitempty"`
	// Origins is empty for an image of another registry, and for one whose record is gone.
	Origins []ImageOrigin `json:",omitempty"`
}
