package spec

import (
	"cmp"
	"maps"
	"net/textproto"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/service"
)

// imageCheckTimeout is Docker's default, which an image's HEALTHCHECK is written for.
const imageCheckTimeout = 30 * time.Second

var (
	healthKeys = keySet{
		what: "health", known: words(`http tcp command image port host headers status interval timeout healthy_after deadline`),
		hints: map[string]string{"path": "did you mean http?", "test": "did you mean command?", "start_period": "did you mean deadline?"},
	}

	requestPath = regexp.MustCompile(`^/(?:[^\x00-\x20\x7f%#]|%[0-9A-Fa-f]{2})*$`)
	requestHost = regexp.MustCompile(`^(?:[\w.-]+|\[[0-9A-Fa-f:.]+\])(?::\d{1,5})?$`)
	fieldName   = regexp.MustCompile("^[\\w!#$%&'*+.^`|~-]+$")
	fieldValue  = regexp.MustCompile(`^[^\x00-\x08\x0a-\x1f\x7f]*$`)
	statusRange = regexp.MustCompile(`^([2-5])(?:xx|XX)$|^([2-5]\d\d)(?: ?- ?([2-5]\d\d))?$`)
)

// health reads none, tcp, image, a path, or a mapping. A check replaces the inherited one.
func (r *serviceReader) health(n *yaml.Node, d *draft) {
	const shortest = 50 * time.Millisecond
	h := &d.Config.Health
	choose := func(at *yaml.Node) {
		d.mark("health.check", at)
		h.HTTP, h.TCP, h.Command, h.Image = "", false, nil, false
	}
	switch word := strings.ToLower(n.Value); {
	case isNone(n) || n.Kind == yaml.ScalarNode && (word == "tcp" || word == "image"):
		choose(n)
		h.TCP, h.Image = word == "tcp", word == "image"
		return
	case n.Kind == yaml.ScalarNode && strings.HasPrefix(n.Value, "/"):
		choose(n)
		h.HTTP = r.healthPath(n)
		return
	case n.Kind != yaml.MappingNode:
		r.errorf(n, codeValue, "as in health: /healthz", "health must be a path, tcp, image, none or a mapping, not %s", kindName(n))
		return
	}
	m := r.mapping(n, healthKeys)
	for _, key := range m.list {
		d.mark("health."+key, m.keys[key])
	}
	checks := slices.DeleteFunc(words("http tcp command image"), func(key string) bool { return !m.has(key) })
	if len(checks) > 1 {
		r.errorf(m.keys[checks[1]], codeValue, "keep one of them", "health has both %s and %s", checks[0], checks[1])
	}
	for _, key := range checks {
		choose(m.keys[key])
		switch v := m.vals[key]; key {
		case "http":
			h.HTTP = r.healthPath(v)
		case "tcp":
			h.TCP, _ = r.boolean(v, key)
		case "image":
			h.Image, _ = r.boolean(v, key)
		default:
			h.Command = r.commandFor(scriptRole{probe: true}, v, key)
		}
	}
	if v := m.at("port"); v != nil {
		h.Port, _ = r.integer(v, "port", 1, 65535)
	}
	if v := m.at("host"); v != nil {
		h.Host = r.healthHost(v)
	}
	if v := m.at("headers"); v != nil {
		h.Headers = r.healthHeaders(v, h.Headers)
	}
	if v := m.at("status"); v != nil {
		h.Status = r.healthStatus(v)
	}
	r.wait(m, "interval", shortest, &h.Interval)
	r.wait(m, "timeout", shortest, &h.Timeout)
	r.wait(m, "healthy_after", 0, &h.HealthyAfter)
	r.wait(m, "deadline", time.Second, &h.Deadline)
}

func (r *serviceReader) healthPath(n *yaml.Node) string {
	s, ok := r.brief(n, "http", MaxName)
	if ok && !requestPath.MatchString(s) {
		r.errorf(n, codeValue, "as in /healthz; host and port have keys of their own", "%s is not the path of a URL", short(s))
	}
	return s
}

func (r *serviceReader) healthHost(n *yaml.Node) string {
	s, ok := r.brief(n, "host", MaxName)
	if ok && !requestHost.MatchString(s) {
		r.errorf(n, codeValue, "as in shop.example.com, without a scheme, path or wildcard", "%s is not a host name", short(s))
	}
	return s
}

// healthHeaders reads a mapping that is merged over the inherited headers.
func (r *serviceReader) healthHeaders(n *yaml.Node, inherited map[string]string) map[string]string {
	const maxHeaders = 20
	m := r.pairs(n, "headers")
	if m == nil || len(m.list) == 0 {
		return inherited
	}
	headers := map[string]string{}
	for _, key := range m.list {
		name, at := textproto.CanonicalMIMEHeaderKey(key), m.keys[key]
		_, repeated := headers[name]
		value, ok := r.untemplated(m.vals[key], key)
		switch {
		case !fieldName.MatchString(key):
			r.errorf(at, codeValue, "", "%s is not the name of a header", short(key))
		case name == "Host":
			r.errorf(at, codeValue, "use health.host", "headers cannot set Host")
		case slices.Contains(words("Connection Content-Length Trailer Transfer-Encoding Upgrade"), name):
			r.errorf(at, codeValue, "remove it", "headers cannot set %s", name)
		case repeated:
			r.errorf(at, codeDuplicate, "keep one of them", "the header %s is set more than once", short(name))
		case ok && !fieldValue.MatchString(value):
			r.errorf(m.vals[key], codeValue, "", "the header %s has a line break or control character", short(name))
		}
		headers[name] = value
	}
	all := map[string]string{}
	maps.Copy(all, inherited)
	maps.Copy(all, headers)
	if len(all) > maxHeaders {
		r.errorf(n, codeLimit, "", "more than %d headers", maxHeaders)
	}
	return all
}

// healthStatus reads 200, 2xx or 200-299, alone or in a list.
func (r *serviceReader) healthStatus(n *yaml.Node) (ranges []service.StatusRange) {
	const form = "as in 200, 2xx, 200-299 or [200, 401]"
	items := oneOrMore(n)
	if len(items) == 0 {
		r.errorf(n, codeValue, form, "status is empty, so no response would pass")
	}
	for _, item := range items {
		match := statusRange.FindStringSubmatch(item.Value)
		if match == nil {
			r.errorf(item, codeValue, form, "status must be an HTTP status from 200 to 599, not %s", kindName(item))
			continue
		}
		from, to := match[2], cmp.Or(match[3], match[2])
		if class := match[1]; class != "" {
			from, to = class+"00", class+"99"
		}
		var span service.StatusRange
		span.From, _ = strconv.Atoi(from) // the pattern admits only digits
		span.To, _ = strconv.Atoi(to)
		if span.From > span.To {
			r.errorf(item, codeValue, "did you mean "+to+"-"+from+"?", "the range %s has no status", item.Value)
		}
		ranges = append(ranges, span)
	}
	return ranges
}

// settleHealthOptions refuses options that the check would ignore. An environment that
// chooses another kind of check drops the options that it inherits.
func (r *serviceReader) settleHealthOptions(d *draft) {
	h := &d.Config.Health
	refuse := func(key, hint, needs string) {
		if d.own("health."+key) && !d.invalid["health"] {
			r.errorf(d.set["health."+key].node, codeValue, hint, "health.%s needs %s", key, needs)
		}
	}
	if h.HTTP == "" {
		for _, key := range words("host headers status") {
			refuse(key, "add http with a path, as in http: /healthz", "an HTTP check")
		}
		h.Host, h.Headers, h.Status = "", nil, nil
	}
	if h.HTTP == "" && !h.TCP {
		refuse("port", "remove it", "an HTTP or TCP check")
		h.Port = 0
	}
}

func (r *serviceReader) settleHealth(d *draft) {
	h := &d.Config.Health
	if !d.has("health.check") {
		h.TCP = d.Config.Port != 0 || h.Port != 0
	}
	r.settleHealthOptions(d)
	if h.Image && !d.has("health.timeout") {
		h.Timeout = imageCheckTimeout
	}
	if !d.has("health.healthy_after") {
		if h.HealthyAfter = uncheckedHealthyAfter; h.Checked() {
			h.HealthyAfter = defaultHealthyAfter
		}
		if d.has("health.deadline") {
			h.HealthyAfter = min(h.HealthyAfter, h.Deadline/2)
		}
	}
	switch {
	case !d.has("health.deadline"):
		if h.Deadline = defaultDeadline; max(h.HealthyAfter, h.Interval) > defaultDeadline/2 {
			h.Deadline += h.HealthyAfter + h.Interval
		}
	case d.invalid["health"]:
	case h.HealthyAfter >= h.Deadline:
		r.errorf(d.blame("health.healthy_after", "health.deadline"), codeValue, "no instance could become healthy in time",
			"healthy_after (%s) must be shorter than deadline (%s)", h.HealthyAfter, h.Deadline)
	case d.has("health.interval") && h.Interval >= h.Deadline:
		r.errorf(d.blame("health.interval", "health.deadline"), codeValue, "",
			"interval (%s) must be shorter than deadline (%s)", h.Interval, h.Deadline)
	}
}

// countImageCheck adds the image's HEALTHCHECK to the default check of deploy. It is written for that container, and not for a process.
func countImageCheck(d *draft) {
	h := &d.Config.Health
	switch {
	case d.has("health.check"):
	case d.has("health.timeout"):
		h.ImageTimeout = h.Timeout
	default:
		h.ImageTimeout = imageCheckTimeout
	}
}
