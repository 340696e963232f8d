package githubtest

import (
	"encoding/base64"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
)

// git runs git in the bare repository, and reports whether it succeeded.
func (r *repository) git(args ...string) (string, bool) {
	cmd := exec.Command("git", args...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "GIT_DIR=" + r.dir, "GIT_CONFIG_NOSYSTEM=1", "GIT_CONFIG_GLOBAL=/dev/null"}
	out, err := cmd.Output()
	return string(out), err == nil
}

func (r *repository) has(sha, kind string) bool {
	got, _ := r.git("cat-file", "-t", sha)
	return forge.IsCommit(sha) && got == kind+"\n"
}

// gitRef is the target of a ref. commit differs from sha for an annotated tag.
type gitRef struct{ kind, sha, commit string }

func (r *repository) refs() map[string]gitRef {
	out, _ := r.git("for-each-ref", "--format=%(refname) %(objecttype) %(objectname) %(*objectname)")
	refs := map[string]gitRef{}
	for line := range strings.Lines(out) {
		f := strings.Fields(line)
		refs[f[0]] = gitRef{f[1], f[2], f[len(f)-1]}
	}
	return refs
}

// serveGit serves fetches and pushes, and sends the events of a push.
func (s *Server) serveGit(w http.ResponseWriter, r *http.Request) {
	name, _, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), ".git/")
	_, token, _ := r.BasicAuth()
	caller, ok := s.tokens[token]
	repo, push := s.repos[name], strings.HasSuffix(r.URL.RequestURI(), "git-receive-pack")
	switch permission := repo.permission(caller); {
	case !ok:
		w.Header().Set("WWW-Authenticate", `Basic realm="GitHub"`)
		http.Error(w, "Invalid username or token.", http.StatusUnauthorized)
	case permission < forge.PermissionRead, s.delayed(token) != 0:
		http.Error(w, "Repository not found.", http.StatusNotFound)
	case push && permission < forge.PermissionWrite:
		http.Error(w, "Write access to repository not granted.", http.StatusForbidden)
	case push && r.Method == http.MethodPost:
		before := repo.refs()
		s.backend.ServeHTTP(w, r)
		after := repo.refs()
		all := maps.Clone(before)
		maps.Copy(all, after)
		for _, ref := range slices.Sorted(maps.Keys(all)) {
			if before[ref] != after[ref] && !strings.HasPrefix(ref, "refs/slipway/") {
				s.recordPush(repo, caller.login, ref, after[ref].commit)
				s.sendPush(repo, caller.login, ref, before[ref], after[ref])
				s.movePulls(repo, caller.login, ref, after[ref].commit)
			}
		}
	default:
		s.backend.ServeHTTP(w, r)
	}
}

// movePulls updates the pull requests whose head is a branch that has moved.
func (s *Server) movePulls(head *repository, sender, ref, commit string) {
	for _, base := range s.repos {
		for _, p := range base.issues {
			if p.head == head && forge.BranchPrefix+p.branch == ref && !p.closed && commit != "" {
				s.syncPull(base, p)
				s.sendPull(base, sender, "synchronize", p)
			}
		}
	}
}

func (s *Server) syncPull(base *repository, p *issue) {
	ref := forge.PullRequest{Number: p.number}.Ref()
	if _, ok := base.git("fetch", "--quiet", "--no-tags", p.head.dir, "+"+forge.BranchPrefix+p.branch+":"+ref); !ok {
		s.t.Errorf("GitHub double: %s has no branch %s", p.head.name, p.branch)
	}
	refs := base.refs()
	p.headCommit, p.baseCommit, p.updated = refs[ref].commit, refs[forge.BranchPrefix+p.base].commit, time.Now()
}

func listRefs(prefix string) func(*request) (int, any) {
	return func(r *request) (int, any) {
		refs := r.repo.refs()
		return http.StatusOK, page(r, mapped(slices.Sorted(maps.Keys(refs)), func(ref string) object {
			if name, ok := strings.CutPrefix(ref, prefix); ok {
				return object{"name": name, "commit": object{"sha": refs[ref].commit}}
			}
			return nil
		}))
	}
}

func getRef(r *request) (int, any) {
	refs, name := r.repo.refs(), "refs/"+r.params["ref"]
	ref, ok := refs[name]
	switch {
	case len(refs) == 0:
		return failure(http.StatusConflict, "Git Repository is empty.")
	case !ok:
		return notFound()
	}
	return http.StatusOK, object{"ref": name, "object": object{"type": ref.kind, "sha": ref.sha}}
}

func getTag(r *request) (int, any) {
	sha := r.params["tag_sha"]
	if !r.repo.has(sha, "tag") {
		return notFound()
	}
	out, _ := r.repo.git("cat-file", "tag", sha)
	f := strings.Fields(out) // object SHA type KIND
	return http.StatusOK, object{"sha": sha, "object": object{"sha": f[1], "type": f[3]}}
}

func getCommit(r *request) (int, any) {
	sha := r.params["commit_sha"]
	if !r.repo.has(sha, "commit") {
		return notFound()
	}
	commit, parents := r.repo.describe(sha)
	commit["sha"], commit["parents"] = sha, parents
	return http.StatusOK, commit
}

// describe returns the fields of a commit and its parents.
func (r *repository) describe(sha string) (commit object, parents []object) {
	out, _ := r.git("log", "-1", "--format=%an%n%ae%n%cI%n%P%n%B", sha)
	f := strings.SplitN(strings.TrimSpace(out), "\n", 5)
	parents = []object{}
	for parent := range strings.FieldsSeq(f[3]) {
		parents = append(parents, object{"sha": parent})
	}
	return object{"author": object{"name": f[0], "email": f[1]}, "committer": object{"date": f[2]}, "message": f[4]}, parents
}

func getTree(r *request) (int, any) {
	out, ok := r.repo.git("ls-tree", "-z", "--long", r.params["tree_sha"])
	if !ok {
		return notFound()
	}
	entries := []object{}
	for line := range strings.SplitSeq(out, "\x00") {
		if info, name, ok := strings.Cut(line, "\t"); ok {
			f := strings.Fields(info)
			entry := object{"path": name, "mode": f[0], "type": f[1], "sha": f[2]}
			if size, err := strconv.Atoi(f[3]); err == nil {
				entry["size"] = size
			}
			entries = append(entries, entry)
		}
	}
	return http.StatusOK, object{"sha": r.params["tree_sha"], "tree": entries, "truncated": false}
}

func getBlob(r *request) (int, any) {
	content, ok := r.repo.git("cat-file", "blob", r.params["file_sha"])
	if !ok {
		return notFound()
	}
	var lines strings.Builder
	for line := range slices.Chunk([]byte(content), 45) {
		lines.WriteString(base64.StdEncoding.EncodeToString(line) + "\n")
	}
	return http.StatusOK, object{"sha": r.params["file_sha"], "size": len(content), "encoding": "base64", "content": lines.String()}
}

// diff lists the files that head has changed since its merge base with base.
func (r *repository) diff(base, head string, limit int) []object {
	out, _ := r.git("diff", "-z", "--name-status", "--find-renames", base+"..."+head)
	files := []object{}
	for f := strings.Split(out, "\x00"); len(f) > 1 && len(files) < limit; f = f[2:] {
		file := object{"filename": f[1], "status": map[byte]string{'A': "added", 'D': "removed", 'M': "modified", 'T': "changed", 'R': "renamed"}[f[0][0]]}
		if file["status"] == "renamed" {
			file["previous_filename"], file["filename"], f = f[1], f[2], f[1:]
		}
		files = append(files, file)
	}
	return files
}

func compare(r *request) (int, any) {
	base, head, _ := strings.Cut(r.params["basehead"], "...")
	counts, ok := r.repo.git("rev-list", "--count", "--left-right", base+"..."+head)
	var behind, ahead int
	if _, err := fmt.Sscan(counts, &behind, &ahead); !ok || err != nil {
		return notFound()
	}
	status := map[[2]bool]string{{false, false}: "identical", {false, true}: "ahead", {true, false}: "behind", {true, true}: "diverged"}[[2]bool{behind > 0, ahead > 0}]
	commits := []object{}
	list, _ := r.repo.git("rev-list", "--reverse", "-250", base+".."+head)
	for sha := range strings.FieldsSeq(list) {
		commit, parents := r.repo.describe(sha)
		commits = append(commits, object{"sha": sha, "commit": commit, "parents": parents})
	}
	return http.StatusOK, object{"status": status, "ahead_by": ahead, "behind_by": behind, "total_commits": ahead, "commits": commits, "files": r.repo.diff(base, head, 300)}
}
