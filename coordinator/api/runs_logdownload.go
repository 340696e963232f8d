package api

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"mime"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	// logDownloadPath serves signed links. A browser can stream a download to disk only
	// from a plain GET, which cannot carry a token.
	logDownloadPath = "/download/log"
	logLinkTTL      = time.Minute
)

// GetLogDownload returns a signed link to an attempt's log.
func (s logService) GetLogDownload(ctx context.Context, req *pb.GetLogDownloadRequest) (*pb.GetLogDownloadResponse, error) {
	r, err := s.a.find(ctx, s.a.cfg.Store.View(), req.GetRun())
	if err != nil {
		return nil, err
	}
	_, at, err := s.locate(r, req.GetStep(), int(req.GetAttempt()))
	if err != nil {
		return nil, err
	}
	expires := time.Now().Add(logLinkTTL)
	link := url.Values{
		"tenant": {string(r.Tenant)}, "run": {string(r.ID)}, "step": {req.GetStep()}, "attempt": {strconv.Itoa(at.Number)},
		"timestamps": {strconv.FormatBool(req.GetTimestamps())}, "expires": {strconv.FormatInt(expires.Unix(), 10)},
	}
	link.Set("signature", s.sign(link))
	return &pb.GetLogDownloadResponse{Path: logDownloadPath + "?" + link.Encode(), ExpiresAt: timestamppb.New(expires)}, nil
}

func (s logService) sign(link url.Values) string {
	m := hmac.New(sha256.New, s.a.cfg.Store.View().Cluster().Seed)
	m.Write([]byte("log download\n" + link.Encode())) // no other use of the seed has this prefix
	return base64.RawURLEncoding.EncodeToString(m.Sum(nil))
}

// verify returns the log that a link names.
func (s logService) verify(ctx context.Context, link url.Values) (LogQuery, error) {
	signature := link.Get("signature")
	link.Del("signature")
	expires, err := strconv.ParseInt(link.Get("expires"), 10, 64)
	v := s.a.cfg.Store.View()
	if err != nil || time.Now().Unix() > expires || len(v.Cluster().Seed) == 0 || !hmac.Equal([]byte(signature), []byte(s.sign(link))) {
		return LogQuery{}, ci.Errorf(ci.NotFound, "the link is invalid or has expired; start the download again")
	}
	id := ci.RunID(link.Get("run"))
	r := v.Run(id)
	if r == nil {
		if r, err = s.a.cfg.Archive.Run(ctx, ci.TenantID(link.Get("tenant")), id); err != nil {
			return LogQuery{}, err
		}
	}
	number, err := strconv.Atoi(link.Get("attempt"))
	if err != nil {
		return LogQuery{}, err
	}
	q, _, err := s.locate(r, link.Get("step"), number)
	return q, err
}

// download streams a log up to its current end.
func (s logService) download(w http.ResponseWriter, r *http.Request) {
	ctx, link := r.Context(), r.URL.Query()
	var page LogPage
	q, err := s.verify(ctx, link)
	if err == nil {
		page, err = s.page(ctx, q)
	}
	if err != nil {
		status := http.StatusServiceUnavailable
		if ci.KindOf(err) == ci.NotFound {
			status = http.StatusNotFound
		}
		http.Error(w, err.Error(), status)
		return
	}
	name := fmt.Sprintf("%s-%s-%s.log", link.Get("run"), link.Get("step"), link.Get("attempt"))
	h := w.Header()
	h.Set("Content-Type", "text/plain; charset=utf-8")
	h.Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": name}))
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Content-Security-Policy", "default-src 'none'; sandbox")
	h.Set("Cache-Control", "no-store")
	text := logText{timestamps: link.Get("timestamps") == "true"}
	for len(page.Records) > 0 {
		// The server's timeouts apply to each page, since a large log takes longer.
		late := time.Now().Add(writeTimeout)
		if err = setDeadlines(ctx, late, late); err == nil {
			_, err = w.Write(text.render(page.Records))
		}
		if err == nil && page.End {
			return
		}
		if q.From = page.Next; err == nil {
			page, err = s.page(ctx, q)
		}
		if err != nil {
			// Reset the connection, so that the client does not keep a partial file as complete.
			panic(http.ErrAbortHandler)
		}
	}
}

// logText renders records as plain text.
type logText struct {
	timestamps bool
	midLine    bool // the previous record was partial
	buf        []byte
}

// render returns the text of records. It is valid until the next call.
func (t *logText) render(records []logpath.Record) []byte {
	t.buf = t.buf[:0]
	for _, r := range records {
		if t.timestamps && !t.midLine {
			t.buf = r.Time.UTC().AppendFormat(t.buf, "2006-01-02T15:04:05.000Z ")
		}
		t.buf, t.midLine = r.AppendText(t.buf), r.Partial
	}
	return t.buf
}
