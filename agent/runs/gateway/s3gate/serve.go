package s3gate

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"encoding/xml"
	"errors"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

const (
	// drainLimit is how much of a refused upload is read. Clients that read the response only after sending
	// everything then see the error instead of a broken connection.
	drainLimit = 16 << 20
	drainTime  = 10 * time.Second
	smallBody  = logpath.MaxReport
	// maxAnswer limits how much of the response to a write is inspected. It is normally a few hundred bytes.
	maxAnswer = 64 << 10
)

// ServeHTTP implements http.Handler.
func (g *Gate) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if err := g.serve(w, r); err != nil {
		answer := asRefusal(err)
		g.cfg.Log.Debug("refused a step's S3 request", "method", r.Method, "path", r.URL.Path, "code", answer.code, "reason", err)
		if r.Header.Get("Expect") == "" {
			// Best effort (see drainLimit): the client may have disconnected or stalled.
			_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(drainTime))
			_, _ = io.CopyN(io.Discard, r.Body, drainLimit)
		}
		answer.write(w, r)
	}
}

// serve handles a request. If it returns an error, it has written nothing.
func (g *Gate) serve(w http.ResponseWriter, r *http.Request) error {
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return invalid("The query cannot be parsed.")
	}
	by, err := g.authenticate(r, query)
	if err != nil {
		return err
	}
	c, err := route(r, query, by.grant)
	if err != nil {
		return err
	}
	switch c.name {
	case "HeadBucket":
		w.Header().Set("X-Amz-Bucket-Region", g.cfg.Region)
		w.WriteHeader(http.StatusOK)
		return nil
	case "GetBucketLocation":
		g.writeLocation(w, r)
		return nil
	case "GetObjectAcl":
		// s3cmd requests the ACL before a copy, and continues only after this error.
		return refuse(http.StatusNotImplemented, "NotImplemented", "Objects have no access control lists here.")
	case "GetObjectTagging":
		// The AWS CLI requests the tags before a multipart copy. Steps cannot set tags.
		writeXML(w, r, http.StatusOK, []byte(`<Tagging xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><TagSet/></Tagging>`))
		return nil
	}
	return g.forward(w, r, by, c)
}

func (g *Gate) writeLocation(w http.ResponseWriter, r *http.Request) {
	region := g.cfg.Region
	if region == "us-east-1" {
		region = "" // S3 reports us-east-1 as an empty location
	}
	var text bytes.Buffer
	_ = xml.EscapeText(&text, []byte(region)) // writes to a Buffer cannot fail
	writeXML(w, r, http.StatusOK, []byte(`<LocationConstraint xmlns="http://s3.amazonaws.com/doc/2006-03-01/">`+text.String()+`</LocationConstraint>`))
}

// forward sends an allowed request to the store and relays the response.
func (g *Gate) forward(w http.ResponseWriter, r *http.Request, by *caller, c *call) error {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(by.lifetime, cancel)()
	if c.name == "CompleteMultipartUpload" || c.name == "DeleteObjects" {
		// These bodies are parsed in memory, which takes many times their size.
		select {
		case by.lists <- struct{}{}:
			defer func() { <-by.lists }()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	req, data, err := newRequest(ctx, r, by, c)
	if err != nil {
		return err
	}
	if req.ContentLength > smallBody && g.cfg.Patience > 0 {
		kept := newReplay(data, req.ContentLength, g.cfg.Spool, &by.quota)
		defer kept.close()
		req.GetBody = kept.next
		if req.Body, err = kept.next(); err != nil {
			return err
		}
	}
	resp, err := g.sendUpload(ctx, req, data, c)
	if broken := data.failure(); broken != nil {
		if err == nil {
			_ = resp.Body.Close()
		}
		return broken
	}
	if by.lifetime.Err() != nil {
		if err == nil {
			_ = resp.Body.Close()
		}
		return denied("The attempt has finished.")
	}
	if err != nil {
		if !errors.Is(r.Context().Err(), context.Canceled) {
			g.cfg.Log.Warn("cannot forward a step's S3 request", "attempt", by.AttemptID, "operation", c.name, "key", c.key, "error", err)
		}
		return err
	}
	if d := g.newDownload(ctx, req, resp, c); d != nil {
		resp.Body = d
	}
	defer func() { _ = resp.Body.Close() }()
	g.relayResponse(w, resp, by, c)
	return nil
}

// relayResponse copies the store's response to the client, and calls OnPut if an object was written.
func (g *Gate) relayResponse(w http.ResponseWriter, resp *http.Response, by *caller, c *call) {
	returnHeaders(w.Header(), resp.Header)
	if resp.StatusCode == http.StatusOK && c.name == "PutObject" && resp.ContentLength == 0 {
		// Call OnPut first: the step may exit as soon as it has the response, and the agent then asks what it wrote.
		g.cfg.OnPut(by.AttemptID, by.name(c.key), c.small)
		w.WriteHeader(resp.StatusCode)
		return
	}
	w.WriteHeader(resp.StatusCode)
	wrote := resp.StatusCode == http.StatusOK && (c.name == "PutObject" || c.name == "CompleteMultipartUpload")
	if !wrote {
		if _, err := io.Copy(w, resp.Body); err != nil {
			// The status is already sent, so only an aborted connection can signal the failure.
			panic(http.ErrAbortHandler)
		}
		return
	}
	var text bytes.Buffer
	_, err := io.Copy(w, io.TeeReader(resp.Body, &limited{&text, maxAnswer}))
	// Completing and copying begin with 200 and may fail in the body.
	if bytes.Contains(text.Bytes(), []byte("<Error>")) {
		return
	}
	if err == nil {
		_ = http.NewResponseController(w).Flush()
	}
	g.cfg.OnPut(by.AttemptID, by.name(c.key), nil)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
}

// limited keeps the first bytes written to it.
type limited struct {
	to        *bytes.Buffer
	remaining int
}

func (l *limited) Write(p []byte) (int, error) {
	n := min(len(p), l.remaining)
	l.remaining -= n
	l.to.Write(p[:n])
	return len(p), nil
}

// newRequest builds the upstream request from the validated call, so that none of the client's encoding reaches the
// store.
func newRequest(ctx context.Context, r *http.Request, by *caller, c *call) (*http.Request, *body, error) {
	header, err := forwardHeaders(r, c, by.grant)
	if err != nil {
		return nil, nil, err
	}
	data, length, err := newBody(r, by, c)
	if err != nil {
		return nil, nil, err
	}
	req := &http.Request{
		Method: r.Method, Header: header, ContentLength: length, Body: http.NoBody,
		URL: &url.URL{
			Scheme: "http", Host: "store", Path: "/" + c.bucket + "/" + c.key,
			RawPath: "/" + escape(c.bucket+"/"+c.key, true), RawQuery: canonicalQuery(c.query),
		},
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
	}
	switch {
	case c.name == "CompleteMultipartUpload", c.name == "DeleteObjects":
		list, err := rewriteList(data, length, c, by.grant)
		if err != nil {
			return nil, nil, err
		}
		sum := md5.Sum(list)
		header.Set("Content-Md5", base64.StdEncoding.EncodeToString(sum[:]))
		req.Body, req.ContentLength = io.NopCloser(bytes.NewReader(list)), int64(len(list))
	case length == 0:
		c.small = []byte{}
	case c.name != "PutObject" && c.name != "UploadPart":
		return nil, nil, invalid("%s takes no body.", c.name)
	default:
		if data.sha != nil {
			// The store checks it once more.
			header.Set("X-Amz-Content-Sha256", data.want)
		}
		if c.small, err = setBody(req, data, length); err != nil {
			return nil, nil, err
		}
	}
	return req.WithContext(ctx), data, nil
}

// setBody streams a large body, but buffers and returns a small one. An invalid small body thus never reaches the
// store, and a connection that the store has just closed causes a retry instead of an error.
func setBody(req *http.Request, data *body, length int64) ([]byte, error) {
	if length > smallBody {
		req.Body = io.NopCloser(data)
		return nil, nil
	}
	all, err := io.ReadAll(data)
	if err != nil {
		return nil, err
	}
	req.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(all)), nil }
	req.Body, err = req.GetBody()
	return all, err
}
