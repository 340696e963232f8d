package dockerproxy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/docker/docker/api/types/filters"
	timetypes "github.com/docker/docker/api/types/time"
	"github.com/docker/docker/api/types/versions"

	"github.com/slipway-ci/slipway/shared/base/reverseproxy"
	"github.com/slipway-ci/slipway/shared/ci"
)

// labelAnonymous is the engine's label for a volume without a chosen name.
const labelAnonymous = "com.docker.volume.anonymous"

var prunePath = regexp.MustCompile(`^(/v[0-9.]+)?/(containers|networks|volumes)/prune$`)

// pruneKinds describes the prune of each kind of object.
var pruneKinds = map[string]struct {
	list    string // the path of the list
	unused  string // its filters for unused objects
	filter  string // the filter that the prune accepts besides label and label!
	deleted string // the field of the response
}{
	"containers": {"/containers/json", `{"status":["created","exited","dead"]}`, "until", "ContainersDeleted"},
	"networks":   {"/networks", `{"dangling":["true"]}`, "until", "NetworksDeleted"},
	"volumes":    {"/volumes", `{"dangling":["true"],"driver":["local"]}`, "all", "VolumesDeleted"},
}

// pruneRequest selects among unused objects by the engine's rules.
type pruneRequest struct {
	noun    string
	filters filters.Args
	until   time.Time // zero without that filter
	named   bool      // named volumes are included
}

// parsePrune reads the filters of a prune request in an API version, such as 1.41.
func parsePrune(noun, version, text string) (*pruneRequest, error) {
	args, err := filters.FromJSON(text)
	if err != nil {
		return nil, err
	}
	err = args.Validate(map[string]bool{"label": true, "label!": true, pruneKinds[noun].filter: true})
	if err != nil {
		return nil, err
	}
	all, err := args.GetBoolOrDefault("all", false)
	if err != nil {
		return nil, err
	}
	until, err := parseUntil(args.Get("until"))
	return &pruneRequest{noun: noun, filters: args, until: until, named: all || versions.LessThan(version, "1.42")}, err
}

func parseUntil(values []string) (time.Time, error) {
	if len(values) == 0 {
		return time.Time{}, nil
	}
	if len(values) > 1 {
		return time.Time{}, errors.New("more than one until filter")
	}
	stamp, err := timetypes.GetTimestamp(values[0], time.Now())
	if err != nil {
		return time.Time{}, err
	}
	seconds, nanoseconds, err := timetypes.ParseTimestamps(stamp, 0)
	return time.Unix(seconds, nanoseconds), err
}

func (q *pruneRequest) selects(o *listed) bool {
	excluded := q.filters.Contains("label!") && q.filters.MatchKVList("label!", o.Labels)
	tooNew := !q.until.IsZero() && o.Created.After(q.until)
	if excluded || tooNew || !q.filters.MatchKVList("label", o.Labels) {
		return false
	}
	if q.noun != "volumes" {
		return !o.Ingress && !o.ConfigOnly
	}
	_, anonymous := o.Labels[labelAnonymous]
	return len(o.Options) == 0 && (anonymous || q.named)
}

// prune serves a prune of containers, networks or volumes.
func (p *Proxy) prune(w http.ResponseWriter, r *http.Request) {
	serve := p.pruneVisible
	if p.cfg.Private != nil || p.own != nil {
		serve = p.pruneOwn
	}
	err := serve(w, r)
	if err != nil {
		p.refuse(w, r, err)
	}
}

// pruneOwn has the engine prune only the attempt's objects.
func (p *Proxy) pruneOwn(w http.ResponseWriter, r *http.Request) error {
	err := p.scopeToAttempt(r)
	if err == nil {
		reverseproxy.Serve(p.relay, w, r)
	}
	return err
}

// pruneVisible answers a prune request by removing the unused objects that the step can list. No filter of the
// engine's own prune selects both the attempt's and the host's objects.
func (p *Proxy) pruneVisible(w http.ResponseWriter, r *http.Request) error {
	ctx := r.Context()
	match := prunePath.FindStringSubmatch(r.URL.Path)
	noun := match[2]
	var engine struct{ APIVersion string }
	err := p.callEngine(ctx, http.MethodGet, match[1]+"/version", nil, &engine) // which refuses an unsupported version
	if err != nil {
		return err
	}
	version := cmp.Or(strings.TrimPrefix(match[1], "/v"), engine.APIVersion)
	err = r.ParseForm() // as in the engine, a form in the body can have the filters
	if err != nil {
		return ci.Errorf(ci.Invalid, "slipway: cannot read the request's parameters: %w", err)
	}
	asked, err := parsePrune(noun, version, r.Form.Get("filters"))
	if err != nil {
		return ci.Errorf(ci.Invalid, "slipway: cannot read the request's filters: %w", err)
	}
	unused, err := p.listUnused(ctx, noun)
	if err != nil {
		return fmt.Errorf("slipway: cannot list unused %s: %w", noun, err)
	}
	deleted := []string{}
	var reclaimed int64
	for _, o := range unused {
		if !asked.selects(o) || p.hides(ctx, o) {
			continue
		}
		err = p.callEngine(ctx, http.MethodDelete, "/"+noun+"/"+cmp.Or(o.ID, o.Name), nil, nil)
		_, refused := asEngineError(err)
		if refused {
			continue // it is in use again, or gone
		}
		if err != nil {
			return err
		}
		deleted = append(deleted, cmp.Or(o.Name, o.ID))
		reclaimed += max(o.SizeRw, 0)
	}
	w.Header().Set("Content-Type", "application/json")
	// A write error only means that the client disconnected.
	_ = json.NewEncoder(w).Encode(map[string]any{pruneKinds[noun].deleted: deleted, "SpaceReclaimed": reclaimed})
	return nil
}

func (p *Proxy) listUnused(ctx context.Context, noun string) ([]*listed, error) {
	kind := pruneKinds[noun]
	query := url.Values{"all": {"1"}, "size": {"1"}, "filters": {kind.unused}}
	var found struct{ Volumes []*listed }
	var out any = &found.Volumes
	if noun == "volumes" {
		out = &found
	}
	err := p.queryEngine(ctx, http.MethodGet, kind.list, query, nil, out)
	return found.Volumes, err
}
