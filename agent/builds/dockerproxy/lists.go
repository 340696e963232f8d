package dockerproxy

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/api/types/filters"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/service"
)

// Package agent/runs/runtime/docker sets these labels.
const (
	labelCluster     = labelPrefix + "cluster" // on every object of an agent or an attempt
	labelAttempt     = labelPrefix + "attempt"
	labelStepService = labelPrefix + "step-service" // on an attempt's service containers
	labelRange       = labelPrefix + "range"        // on their network
)

var (
	listPath = regexp.MustCompile(`^(/v[0-9.]+)?/(containers/json|networks/?|volumes/?)$`)
	// attemptCgroup matches an attempt's cgroup: on the host's engine with either driver, or on a private engine.
	attemptCgroup = lazyregexp.New(`^((/slipway/|slipway-)[0-9a-f]{8}|/step)_`)
)

// listed is a container, network or volume in a list.
type listed struct {
	named
	ID      string
	Labels  map[string]string
	Created creationTime

	Image  string // of a container
	SizeRw int64

	Ingress, ConfigOnly bool // of a network

	Options map[string]string // of a network or volume
}

// creationTime decodes a container's Unix time and a network's RFC 3339 time.
type creationTime struct{ time.Time }

// UnmarshalJSON implements json.Unmarshaler.
func (c *creationTime) UnmarshalJSON(text []byte) error {
	seconds, err := strconv.ParseInt(string(text), 10, 64)
	if err != nil {
		return c.Time.UnmarshalJSON(text)
	}
	c.Time = time.Unix(seconds, 0)
	return nil
}

// hides reports whether an object belongs to Slipway or to another attempt, or is outside the step's namespace. Lists and prunes omit those.
func (p *Proxy) hides(ctx context.Context, o *listed) bool {
	switch {
	case p.cfg.Private == nil && (o.hosted() || o.Labels[service.DockerLabel] != ""):
		return true
	case o.Labels[labelCluster] == "":
		return p.own.excludes(o) || p.isOtherBuild(ctx, o)
	case p.cfg.Job != nil && o.Name == p.cfg.Job.Network:
		return false // it stands for the default bridge
	}
	for name, value := range p.cfg.Labels {
		if o.Labels[name] != value {
			return true
		}
	}
	return o.Labels[labelStepService] != "" || o.Labels[labelRange] != ""
}

// isOtherBuild reports whether an unlabeled container runs an instruction of another attempt's classic build. The
// builder creates it from an image ID, and only its cgroup identifies the attempt.
func (p *Proxy) isOtherBuild(ctx context.Context, o *listed) bool {
	if !strings.HasPrefix(o.Image, "sha256:") {
		return false
	}
	var found struct{ HostConfig struct{ CgroupParent string } }
	err := p.callEngine(ctx, http.MethodGet, "/containers/"+o.ID+"/json", nil, &found)
	if err != nil {
		return true // it is gone, or its owner is unknown
	}
	cgroup := found.HostConfig.CgroupParent
	return cgroup != p.cfg.CgroupParent && attemptCgroup.MatchString(cgroup)
}

// listRequest is what a client has asked of a list.
type listRequest struct {
	filters filters.Args
	limit   int // 0 without one
	volumes bool
	// byName is set if the proxy applies the filter name.
	byName bool
}

type listRequestKey struct{}

// prepareList marks a list request for filterList. It takes over the limit of `docker ps --last`, which must not
// count hidden containers. In a namespace, it also takes over the filter name, which must not see the suffix.
func (p *Proxy) prepareList(r *http.Request) *http.Request {
	match := listPath.FindStringSubmatch(r.URL.Path)
	if match == nil || r.Method != http.MethodGet {
		return r
	}
	noun := match[2]
	query := r.URL.Query()
	asked := &listRequest{volumes: strings.HasPrefix(noun, "volumes")}
	asked.filters, _ = filters.FromJSON(query.Get("filters")) // the engine refuses invalid parameters
	if p.own != nil && asked.filters.Contains("name") {
		asked.byName = true
		others := asked.filters.Clone()
		for _, pattern := range others.Get("name") {
			others.Del("name", pattern)
		}
		text, _ := filters.ToJSON(others) // strings always encode
		query.Set("filters", text)
		r.URL.RawQuery = query.Encode()
	}
	limit, _ := strconv.Atoi(query.Get("limit"))
	if limit > 0 && noun == "containers/json" {
		asked.limit = limit
		query.Del("limit")
		query.Set("all", "1") // a limit implies it
		r.URL.RawQuery = query.Encode()
	}
	return r.WithContext(context.WithValue(r.Context(), listRequestKey{}, asked))
}

// matchesName applies the filter name as the engine does. A container's name matches with and without its slash.
func (l *listRequest) matchesName(o *listed) bool {
	matches := func(name string) bool {
		return name != "" && (l.filters.Match("name", name) || l.filters.Match("name", strings.TrimPrefix(name, "/")))
	}
	return matches(o.Name) || slices.ContainsFunc(o.Names, matches)
}

// identifies reports whether the filters have an object's ID or its complete name.
func (l *listRequest) identifies(o *listed) bool {
	for _, id := range l.filters.Get("id") {
		if id != "" && strings.HasPrefix(o.ID, id) {
			return true
		}
	}
	for _, pattern := range l.filters.Get("name") {
		name := strings.Trim(pattern, "^/?$")
		if name != "" && (name == o.Name || slices.Contains(o.Names, "/"+name)) {
			return true
		}
	}
	return false
}

// filterList removes the hidden objects from the response to a list request.
func (p *Proxy) filterList(res *http.Response) error {
	ctx := res.Request.Context()
	asked, ok := ctx.Value(listRequestKey{}).(*listRequest)
	if !ok || res.StatusCode != http.StatusOK {
		return nil
	}
	body, err := p.readResponse(res)
	if err != nil {
		return err
	}
	if asked.volumes {
		body, err = p.visibleVolumes(ctx, asked, body)
	} else {
		body, err = p.visibleItems(ctx, asked, body)
	}
	res.Body = io.NopCloser(bytes.NewReader(body))
	res.ContentLength = int64(len(body))
	res.Header.Set("Content-Length", strconv.Itoa(len(body)))
	return err
}

// visibleVolumes filters a list of volumes, which alone is wrapped in an object.
func (p *Proxy) visibleVolumes(ctx context.Context, asked *listRequest, body []byte) ([]byte, error) {
	wrapper, _, err := parseObject(body)
	if err != nil {
		return nil, err
	}
	for _, volumes := range wrapper.values("Volumes") {
		visible, err := p.visibleItems(ctx, asked, volumes)
		if err != nil {
			return nil, err
		}
		wrapper.set("Volumes", visible)
	}
	return wrapper.encode(), nil
}

// visibleItems filters a JSON array. A step can look up the hidden objects of its own attempt.
func (p *Proxy) visibleItems(ctx context.Context, asked *listRequest, array []byte) ([]byte, error) {
	var items []json.RawMessage
	err := json.Unmarshal(array, &items)
	if err != nil {
		return nil, err
	}
	visible := items[:0]
	for _, item := range items {
		if asked.limit > 0 && len(visible) == asked.limit {
			break
		}
		var o listed
		err = json.Unmarshal(item, &o)
		if err != nil {
			return nil, err
		}
		if asked.byName && !asked.matchesName(&o) {
			continue
		}
		lookedUp := o.Labels[labelAttempt] == p.cfg.Labels[labelAttempt] && asked.identifies(&o)
		if lookedUp || !p.hides(ctx, &o) {
			visible = append(visible, item)
		}
	}
	return json.Marshal(visible)
}
