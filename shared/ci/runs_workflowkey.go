package ci

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"path"
	"strings"
)

// WorkflowKey identifies a workflow within a tenant as users know it: by its repository and its file. Unlike a
// WorkflowID, it is the same for a pushed run and a submitted one, so it must not decide trust.
//
// It is a digest of the repository's name and the file, followed by a digest of the repository's location. An
// uploaded work tree has only a name, so its key lacks the second part.
type WorkflowKey string

const workflowDigestBytes = 8

// NewWorkflowKey returns the key of a file in the repository with a URL or a path.
func NewWorkflowKey(repo, file string) WorkflowKey {
	return workflowKey(RepoName(Source{Repo: repo}, nil), repo, file)
}

func workflowKey(repoName, repo, file string) WorkflowKey {
	key := workflowDigest(repoName + "\x00" + file)
	if repo != "" {
		key += workflowDigest(repoLocation(repo))
	}
	return WorkflowKey(key)
}

func workflowDigest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:workflowDigestBytes])
}

// SameRepoLocation reports whether two URLs or paths give a workflow the same key.
func SameRepoLocation(a, b string) bool { return a == b || repoLocation(a) == repoLocation(b) }

// repoLocation returns the same text for the HTTP and SSH URLs of a repository, and for each spelling of a path.
func repoLocation(repo string) string {
	_, remote, isRemote := strings.Cut(CanonicalRepo(repo), "://")
	if !isRemote {
		return strings.TrimSuffix(path.Clean(strings.TrimPrefix(repo, "file://")), "/.git")
	}
	host, name, _ := strings.Cut(remote, "/")
	port := strings.LastIndexByte(host, ':')
	if port > strings.LastIndexByte(host, ']') {
		host = host[:port]
	}
	return host + "/" + name
}

// WithoutLocation returns the key that the same workflow has in an uploaded work tree.
func (k WorkflowKey) WithoutLocation() WorkflowKey {
	return k[:min(len(k), hex.EncodedLen(workflowDigestBytes))]
}

// Includes reports whether a run with the key other belongs to this workflow. An uploaded work tree belongs to every
// repository of its name.
func (k WorkflowKey) Includes(other WorkflowKey) bool {
	return k == other || k.WithoutLocation() == other || k == other.WithoutLocation()
}

// WorkflowFile returns the path of the run's workflow in its repository, or "" if that is unknown.
func (r *Run) WorkflowFile() string {
	if r.Trigger != nil {
		return r.Trigger.File
	}
	return r.File
}

// WorkflowKey returns the key of the run's workflow. A workflow without a known file counts as the file that its
// name would have by default.
func (r *Run) WorkflowKey() WorkflowKey {
	file := r.WorkflowFile()
	if file == "" && r.Workflow != nil {
		file = path.Join(r.Directory(), ".slipway") + "/" + r.Workflow.Name + ".yaml"
	}
	return workflowKey(RepoName(r.Source, r.Change), r.Source.Repo, file)
}

// CommitOrder sorts the runs of a branch by their commits. A newer commit has a greater value.
func (r *Run) CommitOrder() RunID { return cmp.Or(r.CommitRun, r.ID) }
