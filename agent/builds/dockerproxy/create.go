package dockerproxy

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// maxBody is the maximum size of a body that the proxy buffers, in bytes.
const maxBody = 4 << 20

const labelPrefix = "io.slipway."

// readBody reads a complete request body of at most maxBody bytes.
func readBody(r *http.Request) ([]byte, error) {
	body, err := io.ReadAll(http.MaxBytesReader(nil, r.Body, maxBody))
	_, tooLarge := errors.AsType[*http.MaxBytesError](err)
	if tooLarge {
		return nil, ci.Errorf(ci.Invalid, "slipway: the body of %s %s has more than %d MiB", r.Method, r.URL.Path, maxBody>>20)
	}
	if err != nil {
		return nil, ci.Errorf(ci.Invalid, "slipway: cannot read the body of %s %s: %w", r.Method, r.URL.Path, err)
	}
	return body, nil
}

// create rewrites a create request so that the new object gets the attempt's labels.
func (p *Proxy) create(r *http.Request, version, noun string) error {
	body, err := readBody(r)
	if err != nil {
		return err
	}
	if refersToHosted(r, body) {
		return errHosted
	}
	if len(bytes.TrimSpace(body)) > 0 { // the engine decides how to handle an empty body
		if body, err = p.patch(r, body, version, noun); err != nil {
			return err
		}
	}
	platform := exchangeOf(r.Context()).platform
	if platform != "" && r.URL.Query().Get("platform") == "" {
		r.URL.RawQuery = "platform=" + url.QueryEscape(platform) + "&" + r.URL.RawQuery
	}
	setRequestBody(r, body)
	return nil
}

func setRequestBody(r *http.Request, body []byte) {
	r.Body, r.ContentLength, r.TransferEncoding = io.NopCloser(bytes.NewReader(body)), int64(len(body)), nil
	r.Header.Del("Content-Length") // r.ContentLength takes precedence
}

// update preserves the labels of an object that the attempt created, because a new spec replaces all labels.
func (p *Proxy) update(r *http.Request, version, noun, id string) error {
	ours, err := p.owns(r.Context(), version+"/"+noun+"/"+id)
	if err != nil || !ours {
		return err
	}
	return p.create(r, version, noun)
}

func (p *Proxy) patch(r *http.Request, body []byte, version, noun string) ([]byte, error) {
	ctx := r.Context()
	o, rest, err := parseObject(body)
	if err == nil {
		err = p.label(&o)
	}
	if err == nil {
		err = p.own.patchCreation(ctx, &o, noun)
	}
	if err == nil && noun == "containers" {
		err = p.patchContainer(ctx, &o, version, p.own.chosenName(r.URL.Query().Get("name")))
	}
	if err == nil && noun == "networks" {
		err = p.patchNetwork(ctx, &o, version)
	}
	if err == nil && noun == "services" {
		err = p.patchService(&o)
	}
	if err != nil {
		return nil, asUnreadable(err)
	}
	return append(o.encode(), rest...), nil
}

// asUnreadable blames a request's body for an error, unless that is the engine's.
func asUnreadable(err error) error {
	_, answered := asEngineError(err)
	if err == nil || answered || ci.KindOf(err) == ci.Unavailable {
		return err
	}
	return ci.Errorf(ci.Invalid, "slipway: cannot read the create or update request: %w", err)
}

// label replaces the io.slipway.* entries of o's Labels field with the attempt's labels.
func (p *Proxy) label(o *object) error {
	labels, err := o.object("Labels")
	if err != nil {
		return err
	}
	labels = slices.DeleteFunc(labels, func(m member) bool { return strings.HasPrefix(m.key, labelPrefix) })
	for _, k := range slices.Sorted(maps.Keys(p.cfg.Labels)) {
		v, err := json.Marshal(p.cfg.Labels[k])
		if err != nil {
			return err
		}
		labels = append(labels, member{k, v})
	}
	o.set("Labels", labels.encode())
	return nil
}

// build makes the engine always remove a classic build's containers, which cannot be labeled, and puts them in the
// attempt's cgroup. BuildKit requests are unchanged. Images get no labels, or steps could not share the layer cache.
func (p *Proxy) build(r *http.Request) {
	if r.URL.Query().Get("version") == "2" {
		return
	}
	ours := "forcerm=1"
	if p.cfg.CgroupParent != "" {
		ours += "&cgroupparent=" + url.QueryEscape(p.cfg.CgroupParent)
	}
	// The engine uses the first value of a repeated parameter.
	r.URL.RawQuery = strings.TrimSuffix(ours+"&"+r.URL.RawQuery, "&")
}

// commit clears the attempt's labels on a committed image. Otherwise containers created from the image later would
// inherit them and be deleted as this attempt's.
func (p *Proxy) commit(r *http.Request) {
	change := "LABEL"
	for _, k := range slices.Sorted(maps.Keys(p.cfg.Labels)) {
		change += " " + k + `=""`
	}
	if len(p.cfg.Labels) > 0 {
		r.URL.RawQuery = strings.TrimPrefix(r.URL.RawQuery+"&changes="+url.QueryEscape(change), "&")
	}
}
