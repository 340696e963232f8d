package jobtoken

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/actions/jobrouter"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/forges/lfs"
)

// This file answers from an uploaded work tree what a job would otherwise ask the forge.

const pullFilesRoute = "/pulls/{id}/files"

// GitHub's default and maximum of per_page.
const (
	defaultPageSize = 30
	maxPageSize     = 100
)

// aboutTriedPull reports whether the request's path names the pull request that a try imitates.
func (r *request) aboutTriedPull() bool {
	run := r.job.Run
	own := strings.EqualFold(r.PathValue("owner")+"/"+r.PathValue("name"), run.Actions.Repository)
	return run.Try != nil && own && r.PathValue("id") == "0"
}

// pullFile is an element of GitHub's list of a pull request's files.
type pullFile struct {
	Filename         string `json:"filename"`
	Status           string `json:"status"`
	PreviousFilename string `json:"previous_filename,omitempty"`
	Additions        int    `json:"additions"`
	Deletions        int    `json:"deletions"`
	Changes          int    `json:"changes"`
}

// serveTriedFiles sends a page of the files that a try's pull request changes.
func (s *Service) serveTriedFiles(r *request) error {
	run := r.job.Run
	if run.Try.MergeBase == "" {
		return ci.Errorf(ci.NotFound, "the changed files of this try are unknown, because it has no commit in common with %s", run.Try.BaseBranch)
	}
	upload := remote{own: true, upload: true}
	local, err := s.copyOf(r, upload, false)
	if err != nil {
		return upload.explain(r, err)
	}
	files, err := local.ChangedFiles(r.Context(), run.Try.MergeBase, run.Source.SHA)
	if err != nil {
		return upload.explain(r, err)
	}
	size := min(positiveParameter(r, "per_page", defaultPageSize), maxPageSize)
	page := min(positiveParameter(r, "page", 1), len(files)+1)
	rest := files[min((page-1)*size, len(files)):]
	list := []pullFile{}
	for _, f := range rest[:min(size, len(rest))] {
		list = append(list, pullFile{f.Path, f.Status, f.PreviousPath, f.Additions, f.Deletions, f.Additions + f.Deletions})
	}
	if len(rest) > size {
		r.w.Header().Set("Link", fmt.Sprintf(`<%s%s?per_page=%d&page=%d>; rel="next"`, jobendpoint.URL, r.URL.EscapedPath(), size, page+1))
	}
	jobrouter.WriteJSON(r.w, http.StatusOK, list)
	return nil
}

// positiveParameter returns a number of the query. As on GitHub, any other value gives the default.
func positiveParameter(r *request, name string, fallback int) int {
	n, err := strconv.Atoi(r.URL.Query().Get(name))
	if err != nil || n < 1 {
		return fallback
	}
	return n
}

func (s *Service) serveUploadedLFS(r *request, m remote, id string) error {
	local, err := s.copyOf(r, m, false)
	if err != nil {
		return m.explain(r, err)
	}
	content, err := local.OpenLFSObject(id)
	if errors.Is(err, forge.ErrNotFound) {
		return ci.Errorf(ci.NotFound, "the uploaded work tree lacks the Git LFS object %s; %s", id, lfs.Remedy(true))
	}
	if err != nil {
		return m.explain(r, err)
	}
	defer content.Close()
	r.w.Header().Set("Content-Type", "application/octet-stream")
	out := &response{w: r.w}
	_, err = io.Copy(out, content)
	return out.finish(err)
}
