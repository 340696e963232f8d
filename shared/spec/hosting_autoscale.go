package spec

import (
	"math"
	"regexp"
	"strconv"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/service"
)

const (
	defaultDownAfter, minDownAfter = 5 * time.Minute, 10 * time.Second
	// maxCPUTarget allows a target of several CPUs for an instance without a limit.
	maxCPUTarget      = 6400
	maxRequestsTarget = 1_000_000
	// maxLimitedCPUTarget leaves room for the autoscaler's tolerance below the limit, which an instance cannot exceed.
	maxLimitedCPUTarget = 85
)

var (
	autoscaleKeys = keySet{
		what: "autoscale", known: words(`min max cpu requests down_after`),
		hints: map[string]string{
			"min_replicas": "did you mean min?", "max_replicas": "did you mean max?", "rps": "did you mean requests?",
			"memory": "a service scales by cpu or requests", "cooldown": "did you mean down_after?",
		},
	}
	percentage = regexp.MustCompile(`^([0-9]{1,6}(?:\.[0-9]{1,2})?) ?%$`)
)

// percent reads a value such as 2.5% as hundredths of a percent. The sign is required, because 0.5 could mean 0.5% or 50%.
func (r *serviceReader) percent(n *yaml.Node, what, example string) (service.Rate, bool) {
	match := percentage.FindStringSubmatch(n.Value)
	if match == nil {
		r.errorf(n, codeValue, "as in "+example, "%s must be a percentage with at most two decimals, not %s", what, kindName(n))
		return 0, false
	}
	value, _ := strconv.ParseFloat(match[1], 64) // the pattern admits only numbers
	return service.Rate(math.Round(value * 100)), true
}

// autoscale reads none, or a mapping that is merged over the inherited rule.
func (r *serviceReader) autoscale(n *yaml.Node, a *service.Autoscale) {
	if isNone(n) {
		*a = service.Autoscale{}
		return
	}
	errors := r.errors
	m := r.mapping(n, autoscaleKeys)
	if m == nil {
		return
	}
	if !a.On() {
		*a = service.Autoscale{Min: 1, DownAfter: defaultDownAfter}
	}
	if v := m.at("min"); v != nil {
		a.Min, _ = r.integer(v, "min", 1, service.MaxReplicas)
	}
	if v := m.at("max"); v != nil {
		a.Max, _ = r.integer(v, "max", 1, service.MaxReplicas)
	}
	if v := m.at("cpu"); v != nil && isNone(v) {
		a.CPU = 0
	} else if v != nil {
		rate, ok := r.percent(v, "cpu", "cpu: 70%")
		if a.CPU = int(rate / 100); ok && (rate%100 != 0 || a.CPU < 1 || a.CPU > maxCPUTarget) {
			r.errorf(v, codeValue, "", "cpu must be a whole percentage from 1%% to %d%%", maxCPUTarget)
		}
	}
	if v := m.at("requests"); v != nil && isNone(v) {
		a.Requests = 0
	} else if v != nil {
		a.Requests, _ = r.integer(v, "requests", 1, maxRequestsTarget)
	}
	r.wait(m, "down_after", minDownAfter, &a.DownAfter)
	switch {
	case r.errors > errors:
	case a.Max == 0:
		r.errorf(n, codeMissing, "as in autoscale: { min: 2, max: 10, cpu: 70% }", "autoscale needs max")
	case a.Min > a.Max:
		r.errorf(n, codeValue, "", "min (%d) cannot exceed max (%d)", a.Min, a.Max)
	case a.CPU == 0 && a.Requests == 0:
		r.errorf(n, codeMissing, "add cpu: 70%, or the requests per second of one instance", "autoscale needs a target")
	}
}

// errorLimit reads the keys of update that judge a canary.
func (r *serviceReader) errorLimit(m *mapping, u *service.Update) {
	if v := m.at("max_error_rate"); v != nil && isNone(v) {
		u.MaxErrorRate = 0
	} else if v != nil {
		rate, ok := r.percent(v, "max_error_rate", "max_error_rate: 2%")
		if u.MaxErrorRate = rate; ok && (rate < 1 || rate >= service.FullRate) {
			r.errorf(v, codeValue, "", "max_error_rate must be at least 0.01%% and below 100%%")
		}
	}
	if v := m.at("if_unknown"); v != nil {
		action, _ := r.oneOf(v, "if_unknown", "rollback", "continue")
		u.ContinueIfUnknown = action == "continue"
	}
}

// settleAutoscale decides between replicas and autoscale. An environment's own key replaces the inherited other one.
func (r *serviceReader) settleAutoscale(d *draft) {
	c := &d.Config
	switch {
	case !c.Autoscale.On() || d.invalid["autoscale"]:
	case d.Sandbox != nil && d.own("autoscale"):
		r.errorf(d.blame("autoscale"), codeValue, "use replicas", "a sandbox cannot autoscale")
	case d.Sandbox != nil || d.own("replicas") && !d.own("autoscale"):
	case d.own("replicas"):
		r.errorf(d.blame("replicas"), codeValue, "set the minimum with autoscale.min", "replicas has no effect beside autoscale")
	case len(c.Volumes) > 0:
		r.errorf(d.blame("autoscale", "volumes"), codeValue, "an instance with a volume never runs twice",
			"a service with volumes cannot autoscale")
	case c.Autoscale.Requests > 0 && !speaksHTTP(c):
		r.errorf(d.blame("autoscale"), codeValue, "use cpu", "only an HTTP service can autoscale by requests")
	default:
		r.checkCPUTarget(d.blame("autoscale", "resources"), c.Autoscale, c.Resources.MilliCPU)
		c.Replicas = c.Autoscale.Min
		return
	}
	c.Autoscale = service.Autoscale{}
}

func (r *serviceReader) checkCPUTarget(n *yaml.Node, a service.Autoscale, limit int64) {
	if limit > 0 && a.CPU > maxLimitedCPUTarget {
		r.errorf(n, codeValue, "an instance cannot exceed its limit, so the service would never grow",
			"autoscale.cpu can be at most %d%% of resources.cpu", maxLimitedCPUTarget)
	}
}

func speaksHTTP(c *service.Config) bool { return c.Port != 0 && c.Protocol != service.ProtocolTCP }

// settleTraffic checks the keys that depend on HTTP requests. It follows settleUpdate, which decides the canary.
func (r *serviceReader) settleTraffic(d *draft) {
	c, u := &d.Config, &d.Config.Update
	const limit, unknown = "update.max_error_rate", "update.if_unknown"
	switch {
	case d.invalid["update"] || d.invalid["port"] || d.invalid["protocol"]:
	case c.AccessLog && !speaksHTTP(c):
		r.errorf(d.blame("access_log"), codeValue, "", "only an HTTP service can have an access log")
	case u.MaxErrorRate > 0 && !speaksHTTP(c):
		r.errorf(d.blame(limit), codeValue, "", "only an HTTP service can have max_error_rate")
	}
	if u.Canary == 0 {
		u.MaxErrorRate = 0
	}
	if u.MaxErrorRate == 0 {
		u.ContinueIfUnknown = false
	}
	if d.name != "" && d.own(unknown) && !d.has(limit) {
		r.errorf(d.blame(unknown), codeValue, "add max_error_rate", "if_unknown has no effect without max_error_rate")
	}
}

// checkErrorLimits refuses keys that apply in no environment. One under deploy may serve the canary of a single environment.
func (r *serviceReader) checkErrorLimits(base *draft, drafts []*draft) {
	const limit, unknown = "update.max_error_rate", "update.if_unknown"
	canary, limited := base.has("update.canary"), base.has(limit)
	for _, d := range drafts {
		canary, limited = canary || d.has("update.canary"), limited || d.has(limit)
		if d.own(limit) && !d.has("update.canary") {
			r.errorf(d.blame(limit), codeValue, "add canary: 1", "max_error_rate has no effect without a canary")
		}
	}
	if base.has(limit) && !canary {
		r.errorf(base.blame(limit), codeValue, "add canary: 1", "max_error_rate has no effect without a canary")
	}
	if base.has(unknown) && !limited {
		r.errorf(base.blame(unknown), codeValue, "add max_error_rate", "if_unknown has no effect without max_error_rate")
	}
}
