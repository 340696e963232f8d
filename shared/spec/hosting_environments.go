package spec

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	defaultSandboxTTL = 72 * time.Hour
	defaultDeadline   = 2 * time.Minute
	// Without a check, only time shows that a process does not crash at startup.
	defaultHealthyAfter, uncheckedHealthyAfter = 2 * time.Second, 5 * time.Second
)

var (
	targetKeys = keySet{
		what: "the environment of a service",
		known: slices.Concat(deployKeys.known, words(`deploy processes jobs notify
			peers allow egress verify approvals from peers_from data_from ttl allow_tenants`)),
		hints: map[string]string{"params": "it belongs in verify", "tier": "an administrator sets it with `slipway env set`"},
	}
	verifyKeys    = keySet{what: "verify", known: words(`workflow params`)}
	approvalsKeys = keySet{what: "the approvals of a service", known: words(`count groups`)}
)

// draft holds one environment's settings before the defaults that depend on other keys.
type draft struct {
	service.Settings
	name    string // of the environment; empty for deploy
	set     map[string]origin
	invalid map[string]bool // keys that already have an error
	// processes has the entries of processes and jobs. Environments share it, so it is replaced, never edited.
	processes map[string]*processDraft
}

// origin is where a key was set.
type origin struct {
	node        *yaml.Node
	environment string
}

func newDraft() *draft {
	return &draft{set: map[string]origin{}, invalid: map[string]bool{}, Settings: service.Settings{Config: service.Config{
		Env: map[string]string{}, Secrets: map[string]string{}, Replicas: 1, Spread: service.SpreadZone,
		Health: service.Health{Interval: 2 * time.Second, Timeout: 2 * time.Second},
		Update: service.Update{MaxParallel: 1, CanaryWait: 30 * time.Second, BeforeTimeout: 10 * time.Minute},
		Stop:   service.Stop{Drain: 30 * time.Second, Grace: defaultGrace},
	}}}
}

func (d *draft) clone() *draft {
	c := *d
	c.set, c.invalid = maps.Clone(d.set), maps.Clone(d.invalid)
	c.Config.Env, c.Config.Secrets = maps.Clone(d.Config.Env), maps.Clone(d.Config.Secrets)
	return &c
}

func (d *draft) mark(key string, n *yaml.Node) { d.set[key] = origin{n, d.name} }

func (d *draft) has(key string) bool { return d.set[key].node != nil }

// own reports whether a key was set for this draft, and not inherited from deploy.
func (d *draft) own(key string) bool { return d.has(key) && d.set[key].environment == d.name }

// blame returns where to report a conflict of keys: at the first that the environment itself sets.
func (d *draft) blame(keys ...string) *yaml.Node {
	if i := slices.IndexFunc(keys, d.own); i >= 0 {
		return d.set[keys[i]].node
	}
	return d.set[keys[slices.IndexFunc(keys, d.has)]].node
}

// overrides reads environments, a mapping or a list of names, over the settings of deploy.
func (r *serviceReader) overrides(n *yaml.Node, base *draft) (drafts []*draft) {
	if n == nil {
		return nil
	}
	if n.Kind != yaml.MappingNode {
		names := &yaml.Node{Kind: yaml.MappingNode}
		for _, item := range oneOrMore(n) {
			if item.Kind == yaml.MappingNode && len(item.Content) == 2 {
				names.Content = append(names.Content, item.Content...)
			} else {
				names.Content = append(names.Content, item, &yaml.Node{Kind: yaml.MappingNode})
			}
		}
		n = names
	}
	all := r.pairs(n, "environments")
	for i, name := range all.list {
		if i == maxEnvironments {
			r.errorf(all.keys[name], codeLimit, "", "more than %d environments", maxEnvironments)
			break
		}
		r.label(all.keys[name], "environment")
		d := base.clone()
		d.name = name
		drafts = append(drafts, d)
		if isNull(all.vals[name]) {
			continue
		}
		m := r.section(all.vals[name], targetKeys)
		r.config(m, d)
		if v := m.at("deploy"); v != nil {
			r.config(r.section(v, deployKeys), d)
		}
		r.relations(m, d)
		if v := m.at("approvals"); v != nil {
			d.Approvals = r.serviceApprovals(v)
		}
		r.sandbox(m, d)
	}
	return drafts
}

// verify reads none, a workflow's name, or a mapping that is merged over the inherited one.
func (r *serviceReader) verify(n *yaml.Node, d *draft) {
	if isNone(n) {
		d.Verify = nil
		return
	}
	verify := *cmp.Or(d.Verify, &service.Verify{})
	d.Verify = &verify
	m, name := (*mapping)(nil), n
	if n.Kind != yaml.ScalarNode {
		if m = r.mapping(n, verifyKeys); m == nil {
			return
		}
		name = m.at("workflow")
	}
	if name != nil {
		if workflow := r.workflowName(name); workflow != verify.Workflow {
			verify = service.Verify{Workflow: workflow} // another workflow has other parameters
		}
	} else if verify.Workflow == "" && m.keys["workflow"] == nil {
		r.errorf(n, codeMissing, "as in verify: { workflow: smoke }", "verify does not name a workflow")
	}
	if !m.has("params") {
		return
	}
	params := r.pairs(m.at("params"), "params")
	if params == nil || len(params.list) == 0 {
		return
	}
	values := map[string]string{}
	maps.Copy(values, verify.Params)
	verify.Params = values
	if w := r.workflows[verify.Workflow]; w != nil {
		r.w.Params = w.Params // environmentParams checks the names and values against these
		r.environmentParams(m.at("params"))
	}
	for _, key := range params.list {
		if !identifier.MatchString(key) {
			r.errorf(params.keys[key], codeValue, "letters, digits and _, not starting with a digit", "a parameter cannot be called %s", short(key))
		}
		values[key], _ = r.untemplated(params.vals[key], key)
	}
}

// serviceApprovals reads a count, or a mapping with count and groups.
func (r *serviceReader) serviceApprovals(n *yaml.Node) *service.Approvals {
	const maxApprovals = 20
	a, count := &service.Approvals{Count: 1}, n
	if n.Kind == yaml.MappingNode {
		m := r.mapping(n, approvalsKeys)
		if v := m.at("groups"); v != nil {
			a.Groups = r.nameSet(v, "groups", maxApprovals, func(n *yaml.Node, what string) (string, bool) { return r.brief(n, what, MaxName) })
		}
		count = m.at("count")
	}
	if count != nil {
		a.Count, _ = r.integer(count, "the number of approvals", min(len(a.Groups), 1), maxApprovals)
	}
	if a.Count == 0 {
		return nil
	}
	return a
}

// peersFrom reads an environment, or a list that puts the sandboxes' own environment before it.
func (r *serviceReader) peersFrom(n *yaml.Node, d *draft) {
	c := &d.Config
	items := oneOrMore(n)
	hint := "write [" + d.name + ", ENVIRONMENT] to prefer the sandboxes of the same change"
	switch len(items) {
	case 1:
		c.PeersFrom, _ = r.label(items[0], "environment")
		return
	case 2:
	default:
		r.errorf(n, codeValue, hint, "peers_from takes one or two environments, not %d", len(items))
		return
	}
	first, ok := r.label(items[0], "environment")
	if ok && first != d.name {
		r.errorf(items[0], codeValue, hint, "the first of two environments must be %s, which holds the sandboxes", d.name)
	}
	c.PeersFrom, ok = r.label(items[1], "environment")
	if ok && c.PeersFrom == d.name {
		r.errorf(items[1], codeValue, hint, "the second environment must be the one that runs the stable peers")
	}
	c.PeersInChange = true
}

// sandbox reads from and the keys that depend on it. Sandboxes share an environment, so they do not
// inherit what only one service can have, nor the replicas meant for production traffic.
func (r *serviceReader) sandbox(m *mapping, d *draft) {
	if !m.has("from") {
		for _, key := range words("peers_from data_from ttl allow_tenants") {
			if m.has(key) {
				r.errorf(m.keys[key], codeValue, "add from: pull_request, or remove it", "%s applies only to sandboxes", key)
			}
		}
		return
	}
	r.oneOf(m.at("from"), "from", "pull_request")
	d.mark("from", m.keys["from"])
	d.Sandbox = &service.Sandbox{TTL: defaultSandboxTTL}
	r.data().dataFrom(m, d)
	r.wait(m, "ttl", time.Second, &d.Sandbox.TTL)
	if v := m.at("allow_tenants"); v != nil {
		for _, name := range r.texts(v, "allow_tenants", r.text) {
			d.Sandbox.AllowTenants = append(d.Sandbox.AllowTenants, ci.TenantID(name))
		}
	}
	c := &d.Config
	if v := m.at("peers_from"); v != nil {
		r.peersFrom(v, d)
	} else if slices.ContainsFunc(c.Peers, func(p service.Peer) bool { return p.URL == "" && p.Environment == "" }) {
		r.warnf(m.keys["from"], codeMissing, "add peers_from with the environment that runs them", "sandboxes will look for their peers in %s", d.name)
	}
	if m.has("approvals") {
		r.errorf(m.keys["approvals"], codeValue, "", "a sandbox cannot have approvals")
	}
	for _, key := range words("hosts public_port") {
		if d.own(key) {
			r.errorf(d.set[key].node, codeValue, "each sandbox gets a host name of its own", "a sandbox cannot have %s", key)
		}
	}
	if c.Workflow != "" {
		r.errorf(d.blame("workflow", "from"), codeValue, "", "a sandbox runs containers, so it cannot deploy by a workflow")
	}
	c.Hosts, c.HostPatterns, c.PublicPort, c.Public = nil, nil, 0, c.Public && c.Protocol != service.ProtocolTCP
	if c.Notify = nil; m.has("notify") && !isNone(m.at("notify")) {
		r.errorf(m.keys["notify"], codeValue, "", "a sandbox sends no notifications")
	}
	if !d.own("replicas") {
		c.Replicas = 1
	}
	if !d.own("update.canary") {
		c.Update.Canary = 0
	}
}

// settle applies the defaults that depend on other keys, and refuses contradictions.
func (r *serviceReader) settle(d *draft) service.Settings {
	r.data().settle(d)
	c := &d.Config
	if len(c.Env) == 0 {
		c.Env = nil
	}
	if len(c.Secrets) == 0 {
		c.Secrets = nil
	}
	if c.Workflow != "" {
		for _, key := range slices.Concat(deployKeys.known, words("processes jobs")) {
			if d.own(key) && !slices.Contains(words("workflow env secrets"), key) {
				r.errorf(d.set[key].node, codeValue, "", "%s has no effect when a workflow deploys the service", key)
			}
		}
		composed, notify, egress, shared := c.Composed, c.Notify, c.Egress, c.SharedBuckets
		*c = service.Config{Workflow: c.Workflow, Env: c.Env, Secrets: c.Secrets, Peers: c.Peers, Allow: c.Allow, Buckets: c.Buckets, Stacks: c.Stacks}
		c.Composed, c.Notify, c.Egress, c.SharedBuckets = composed, notify, egress, shared
		return d.Settings
	}
	if !d.invalid["port"] && !d.invalid["protocol"] && !d.invalid["public_port"] {
		r.settleListener(d)
		r.settleTLS(d)
	}
	r.settleHealth(d)
	countImageCheck(d)
	processReader{r}.settle(d)
	r.settleAutoscale(d)
	r.settleUpdate(d)
	r.settleTraffic(d)
	return d.Settings
}

func (r *serviceReader) settleListener(d *draft) {
	c := &d.Config
	if c.Port == 0 {
		for key, set := range map[string]bool{
			"protocol": c.Protocol != "", "public": c.Public, "hosts": len(c.AllHosts()) > 0, "public_port": c.PublicPort != 0,
			"health.check": (c.Health.HTTP != "" || c.Health.TCP) && c.Health.Port == 0 && !d.invalid["health"],
		} {
			if set {
				what := map[string]string{"health.check": "this health check"}[key]
				r.errorf(d.set[key].node, codeMissing, "add the port on which the service listens", "%s needs a port", cmp.Or(what, key))
			}
		}
		return
	}
	c.Protocol = cmp.Or(c.Protocol, service.ProtocolHTTP)
	tcp := c.Protocol == service.ProtocolTCP
	if !d.has("public") {
		c.Public = r.publicByDefault(d)
	}
	switch {
	case tcp && len(c.AllHosts()) > 0:
		r.errorf(d.blame("hosts", "protocol"), codeValue, "use public_port", "a TCP service cannot have host names")
	case tcp && c.Public && c.PublicPort == 0:
		r.errorf(d.blame("public", "protocol"), codeMissing, "", "a public TCP service needs public_port")
	case !tcp && c.PublicPort != 0:
		r.errorf(d.blame("public_port", "protocol"), codeValue, "add protocol: tcp, or use hosts", "only a TCP service can have public_port")
	case !c.Public && (d.own("hosts") && len(c.AllHosts()) > 0 || d.own("public_port")):
		r.errorf(d.blame("public", "hosts", "public_port"), codeValue, "", "a service with hosts or public_port is public")
	case !c.Public:
		c.Hosts, c.HostPatterns, c.PublicPort = nil, nil, 0
	}
	c.Public = c.Public && !tcp // a TCP service is published by its PublicPort alone
}

// publicByDefault decides for a service without the key public. One that lists its callers is private, even if the
// list is empty. Beside a key that publishes the service, either answer could be wrong, so the file has to choose.
func (r *serviceReader) publicByDefault(d *draft) bool {
	c := &d.Config
	if !d.has("allow") {
		return c.Protocol != service.ProtocolTCP || c.PublicPort != 0
	}
	var publishing string
	switch {
	case len(c.AllHosts()) > 0:
		publishing = "hosts"
	case c.PublicPort != 0:
		publishing = "public_port"
	case c.TLS != nil && d.own("tls"):
		publishing = "tls"
	default:
		return false
	}
	r.errorf(d.blame("allow", publishing), codeValue, "add public: true if any client may call it, or else remove "+publishing,
		"allow makes the service private, but %s publishes it", publishing)
	return true // avoids a second error about the same key
}

func (r *serviceReader) settleUpdate(d *draft) {
	c, u := &d.Config, &d.Config.Update
	const oneWriter = "an instance with a volume never runs twice"
	switch stateful := len(c.Volumes) > 0; {
	case d.invalid["update"] || d.invalid["replicas"]:
	case stateful && c.Replicas > 1:
		r.errorf(d.blame("replicas", "volumes"), codeValue, oneWriter, "a service with volumes cannot have %d replicas", c.Replicas)
	case stateful && u.Canary > 0:
		r.errorf(d.blame("update.canary", "volumes"), codeValue, oneWriter, "a service with volumes cannot have a canary")
	case stateful && d.has("update.order") && !u.StopFirst:
		r.errorf(d.blame("update.order", "volumes"), codeValue, oneWriter, "a service with volumes cannot be updated start-first")
	case u.StopFirst && u.Canary > 0:
		r.errorf(d.blame("update.canary", "update.order"), codeValue, "a canary runs beside the old instances", "a stop-first update cannot have a canary")
	case u.Canary > c.Replicas && d.own("update.canary") && d.has("replicas"):
		r.errorf(d.blame("update.canary"), codeValue, "", "canary (%d) cannot exceed replicas (%d)", u.Canary, c.Replicas)
	}
	if !d.has("before.volumes") {
		u.BeforeVolumes = c.HasBefore() && len(c.Volumes) > 0
	}
	if u.BeforeVolumes && len(c.Volumes) == 0 && !d.invalid["volumes"] {
		r.errorf(d.blame("before.volumes", "volumes"), codeValue, "add a volume, or remove before.volumes",
			"before asks for the volumes, but the service has none")
	}
	u.StopFirst = u.StopFirst || len(c.Volumes) > 0
	if u.Canary = min(u.Canary, c.Replicas); u.Canary == 0 {
		u.CanaryWait = 0
	}
}

// acrossEnvironments refuses contradictions that no single environment shows.
func (r *serviceReader) acrossEnvironments(m *mapping, base *draft, drafts []*draft) {
	r.checkErrorLimits(base, drafts)
	var sandbox *draft
	hosts := map[string]string{}
	canary, containers := base.has("update.canary"), len(drafts) == 0 && base.Config.Workflow == ""
	for _, d := range drafts {
		canary, containers = canary || d.has("update.canary"), containers || d.Config.Workflow == ""
		for _, host := range d.Config.AllHosts() {
			if other, taken := hosts[host]; taken {
				r.errorf(d.set["hosts"].node, codeDuplicate, "set hosts for each environment", "%s and %s would both serve %s", other, d.name, host)
			}
			hosts[host] = d.name
		}
		if d.own("update.canary_wait") && !d.has("update.canary") {
			r.errorf(d.set["update.canary_wait"].node, codeValue, "add canary: 1", "canary_wait has no effect without a canary")
		}
		switch {
		case d.Sandbox == nil:
		case sandbox != nil:
			r.errorf(d.set["from"].node, codeDuplicate, "", "%s already holds the sandboxes of this service", sandbox.name)
		case m.keys["release"] == nil && m.keys["build"] == nil:
			r.errorf(d.set["from"].node, codeMissing, "add build, or release with the workflow that builds the image", "sandboxes need a release to run")
		default:
			sandbox = d
		}
	}
	if base.has("update.canary_wait") && !canary {
		r.errorf(base.set["update.canary_wait"].node, codeValue, "add canary: 1", "canary_wait has no effect without a canary")
	}
	if source := r.file.Release; source != nil && source.Workflow != "" && source.Image == "" && containers && r.errors == 0 {
		r.errorf(m.keys["release"], codeMissing, `add build, or image: "${{ steps.image.outputs.ref }}"`, "release does not say which image to run")
	}
}
