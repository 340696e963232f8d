package jobtoken

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
	"github.com/slipway-ci/slipway/shared/ci"
)

const lfsType = "application/vnd.git-lfs+json"

type lfsBatch struct {
	Operation string      `json:"operation,omitempty"`
	Objects   []lfsObject `json:"objects"`
}

type lfsObject struct {
	OID     string               `json:"oid"`
	Size    int64                `json:"size"`
	Actions map[string]lfsAction `json:"actions,omitempty"`
}

type lfsAction struct {
	Href   string            `json:"href"`
	Header map[string]string `json:"header,omitempty"`
}

// serveLFS serves downloads of Git LFS. The forge's answer to a batch request can hold Slipway's own
// credential, so the job gets URLs of the job endpoint instead.
func (s *Service) serveLFS(r *request, m remote, repoPath, route string) error {
	// The coordinator fetches whichever URL the server names, so an administrator must have added the server.
	if !m.upload && (!m.own || r.view.ForgeRepoOf(r.job.Run) == nil) {
		return denied("it can read LFS objects only from the run's repository, if that is linked on a GitHub or Gitea forge")
	}
	if oid, ok := strings.CutPrefix(route, "objects/"); ok && r.Method == http.MethodGet {
		if m.upload {
			return s.serveUploadedLFS(r, m, oid)
		}
		size, _ := strconv.ParseInt(r.URL.Query().Get("size"), 10, 64) // the forge checks it
		return m.explain(r, s.downloadLFS(r, m, lfsObject{OID: oid, Size: size}))
	}
	var batch lfsBatch
	err := json.NewDecoder(io.LimitReader(r.Body, maxAPIRequest)).Decode(&batch)
	if route != "objects/batch" || err != nil || batch.Operation != "download" {
		// For this status, git-lfs does without locks.
		r.w.Header().Set("Content-Type", lfsType)
		r.w.WriteHeader(http.StatusNotImplemented)
		_, _ = io.WriteString(r.w, `{"message":"GITHUB_TOKEN can only download LFS objects"}`) // the client may be gone
		return nil
	}
	for i, o := range batch.Objects {
		batch.Objects[i].Actions = map[string]lfsAction{"download": {
			Href:   fmt.Sprintf("%s%s/info/lfs/objects/%s?size=%d", jobendpoint.URL, repoPath, url.PathEscape(o.OID), o.Size),
			Header: map[string]string{"Authorization": "Bearer " + r.job.Token},
		}}
	}
	r.w.Header().Set("Content-Type", lfsType)
	_ = json.NewEncoder(r.w).Encode(lfsBatch{Objects: batch.Objects}) // the client may be gone
	return nil
}

func (s *Service) downloadLFS(r *request, m remote, object lfsObject) error {
	client := &http.Client{Transport: s.transport(m.caCert)}
	send := func(method, target string, body []byte, prepare func(*http.Request)) (io.ReadCloser, error) {
		req, err := http.NewRequestWithContext(r.Context(), method, target, bytes.NewReader(body))
		if err != nil {
			return nil, fmt.Errorf("%w: the forge names an invalid URL for an LFS object", forge.ErrInvalid)
		}
		prepare(req)
		resp, err := client.Do(req)
		if err != nil { // its text has the URL, which may be signed
			return nil, fmt.Errorf("%w: cannot reach %s", forge.ErrUnavailable, req.URL.Host)
		}
		if resp.StatusCode != http.StatusOK {
			resp.Body.Close()
			return nil, statusError(resp.StatusCode)
		}
		return resp.Body, nil
	}
	body, _ := json.Marshal(lfsBatch{Operation: "download", Objects: []lfsObject{object}}) // cannot fail for this type
	answer, err := send(http.MethodPost, strings.TrimSuffix(m.url, ".git")+".git/info/lfs/objects/batch", body, func(req *http.Request) {
		req.Header.Set("Content-Type", lfsType)
		req.Header.Set("Accept", lfsType)
		m.authorize(req)
	})
	if err != nil {
		return err
	}
	defer answer.Close()
	var batch lfsBatch
	if err := json.NewDecoder(io.LimitReader(answer, maxAPIRequest)).Decode(&batch); err != nil ||
		len(batch.Objects) != 1 || batch.Objects[0].Actions["download"].Href == "" {
		return ci.Errorf(ci.NotFound, "%s has no LFS object %s", m.url, ci.Cut(object.OID, 80))
	}
	action := batch.Objects[0].Actions["download"]
	content, err := send(http.MethodGet, action.Href, nil, func(req *http.Request) {
		for name, value := range action.Header {
			req.Header.Set(name, value)
		}
	})
	if err != nil {
		return err
	}
	defer content.Close()
	r.w.Header().Set("Content-Type", "application/octet-stream")
	out := &response{w: r.w}
	_, err = io.Copy(out, content)
	return out.finish(err)
}
