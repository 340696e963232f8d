package compose

import (
	"bytes"
	"cmp"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
)

// call is the evidence that one service connects to another.
type call struct {
	names []string
	// ports are those in the Compose file, and filePorts those in the caller's files.
	ports, filePorts []int
	// fixed lists the names that the conversion cannot rewrite, because they are not in a variable.
	fixed []string
	http  bool
}

func (k *call) add(other *call) {
	k.names = slices.Compact(slices.Sorted(slices.Values(append(k.names, other.names...))))
	k.ports = append(k.ports, other.ports...)
	k.filePorts = append(k.filePorts, other.filePorts...)
	k.fixed = append(k.fixed, other.fixed...)
	k.http = k.http || other.http
}

// irrelevant matches the files that do not configure a running service.
var irrelevant = lazyregexp.New(`(?i)(^|/)(\.slipway|\.github|vendor|tests?|docs)/|compose[^/]*\.ya?ml$|dockerfile|` +
	`lock(\.\w+)?$|\.(md|txt|map|min\.js|s?css|svg|log|sum|example|sample)$`)

// readTexts reads the files in which a service can name its peers.
func (c *converter) readTexts(u *unit) {
	const maxFile, maxFiles = 128 << 10, 2000
	var files []string
	for _, v := range u.Volumes {
		files = append(files, c.filesAt(c.local(v.Source))...)
	}
	for _, config := range u.Configs {
		u.texts = append(u.texts, c.model.Configs[config.Source].Content)
		files = append(files, c.filesAt(c.local(c.model.Configs[config.Source].File))...)
	}
	for _, name := range append(files, c.filesAt(u.context)...) {
		full := filepath.Join(c.Root, name)
		info, err := os.Lstat(full)
		if err != nil || !info.Mode().IsRegular() || info.Size() > maxFile || irrelevant.MatchString(relative(c.Dir, name)) {
			continue
		}
		text, _ := os.ReadFile(full) // the upload reports an unreadable file
		if !bytes.Contains(text, []byte{0}) {
			u.texts = append(u.texts, string(text))
		}
		if len(u.texts) == maxFiles {
			return
		}
	}
}

// hostNames returns the names by which a caller reaches u in Compose.
func (u *unit) hostNames(caller *unit) []string {
	var names []string
	for name, network := range u.Networks {
		if _, shared := caller.Networks[name]; !shared {
			continue
		}
		names = append(names, u.Name, u.ContainerName, u.Hostname)
		if network != nil {
			names = append(names, network.Aliases...)
		}
	}
	for _, link := range caller.Links {
		if target, alias, _ := strings.Cut(link, ":"); target == u.Name {
			names = append(names, u.Name, alias)
		}
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return name == "" })
}

// address matches a host in a URL, before a port, or as the value of a setting such as host. The groups are the scheme and the ports.
func address(host string) *regexp.Regexp {
	host = regexp.QuoteMeta(host)
	return regexp.MustCompile(`(?m)(\w+)://(?:[^\s/]*@)?` + host + `(?::(\d+))?(?:$|[/?\s"';,\x60]|:\$)` +
		`|(?:^|[^\w./-])` + host + `:(\d{2,5})(?:$|[^\w.%-])` +
		`|(?i:host|server|hostname|addr| -h)["']?\s*[:=, ]\s*["']?` + host + `(?:$|["';,\s}])`)
}

// identityVariable matches variables whose value can equal a host name without being one.
var identityVariable = regexp.MustCompile(`(?i)(USER|USERNAME|(^|_|DB)NAME|_DB|DATABASE|TYPE|DRIVER|CONNECTION|ENGINE|DIALECT|CLIENT|ADAPTER|STORE)$`)

func isHostVariable(name, value, host string) bool {
	return value == host && !identityVariable.MatchString(name) && !sensitiveName(name)
}

func (c *converter) findCalls(u *unit) {
	for _, target := range c.others(u) {
		found := &call{}
		for _, host := range target.hostNames(u) {
			found.search(u, host)
		}
		_, depends := u.DependsOn[target.Name]
		browses := target.known.data != "" && slices.Contains(databaseBrowsers, imageName(u.Image))
		if depends || browses || len(found.names) > 0 {
			u.calls[target] = found
		}
	}
}

func (k *call) search(u *unit, host string) {
	pattern := address(host)
	scan := func(text string, ports *[]int) bool {
		if !strings.Contains(text, host) {
			return false
		}
		matches := pattern.FindAllStringSubmatch(text, -1)
		for _, m := range matches {
			k.http = k.http || m[1] == "http"
			*ports = addPort(*ports, m[2]+m[3])
		}
		return len(matches) > 0
	}
	var variable, fixed bool
	for _, name := range keys(u.env) {
		if isHostVariable(name, u.env[name], host) {
			variable = true
			k.ports = addPort(k.ports, u.env[strings.TrimSuffix(name, "HOST")+"PORT"])
		}
		variable = scan(u.env[name], &k.ports) || variable
	}
	fixed = scan(strings.Join(slices.Concat(u.Entrypoint, u.Command), " "), &k.ports)
	for _, text := range u.texts {
		fixed = scan(text, &k.filePorts) || fixed
	}
	if fixed {
		k.fixed = append(k.fixed, host)
	}
	if fixed || variable {
		k.names = append(k.names, host)
	}
}

func addPort(ports []int, text string) []int {
	port, err := strconv.ParseUint(strings.TrimSuffix(text, "/tcp"), 10, 16)
	if err != nil || port == 0 || slices.Contains(ports, int(port)) {
		return ports
	}
	return append(ports, int(port))
}

// sortUnits puts each service after those that it depends on, and where possible after data stores and those that it calls.
func (c *converter) sortUnits() {
	rest := c.units
	c.units = nil
	waits := func(u *unit) int {
		rank := 0
		if u.known.data == "" {
			rank = 1 + min(len(u.Ports), 1)
		}
		for _, other := range rest {
			if _, depends := u.DependsOn[other.Name]; depends {
				return 4
			}
			if u.calls[other] != nil {
				rank = 3
			}
		}
		return rank
	}
	for len(rest) > 0 {
		next := slices.MinFunc(rest, func(a, b *unit) int { return waits(a) - waits(b) })
		c.units = append(c.units, next)
		rest = slices.DeleteFunc(rest, func(u *unit) bool { return u == next })
	}
}

func (c *converter) callers(u *unit) []*unit {
	return slices.DeleteFunc(c.others(u), func(other *unit) bool { return other.calls[u] == nil })
}

// choosePort returns the one port that a service can have, or 0, and whether a peer calls it with HTTP.
func (c *converter) choosePort(u *unit) (port int, http bool) {
	var called, inFiles, declared, fromImage []int
	named := false
	for _, caller := range c.callers(u) {
		k := caller.calls[u]
		named = named || len(k.names) > 0
		called = append(called, k.ports...)
		inFiles = append(inFiles, k.filePorts...)
		http = http || k.http
	}
	for _, p := range u.Ports {
		if p.Protocol != "udp" {
			declared = append(declared, int(p.Target))
		}
	}
	published := slices.Clone(declared)
	for _, text := range u.Expose {
		declared = addPort(declared, text)
	}
	// A worker often shares the image and the variables of a web service.
	ownProgram := len(u.Command)+len(u.Entrypoint) == 0 && u.home == u.context
	if u.project != nil && (named || len(declared) > 0 || ownProgram) {
		fromImage = addPort(nil, cmp.Or(u.env["PORT"], strconv.Itoa(u.project.Port())))
	} else if u.known.port != 0 && !u.runsClient() {
		fromImage = []int{u.known.port}
	}
	slices.Sort(called)
	called = slices.Compact(called)
	if len(called) > 1 {
		c.refuse(u, "", "other services call its ports %v, and a service has only one", called)
	}
	var ports []int
	main := slices.DeleteFunc(slices.Clone(declared), func(port int) bool { return slices.Contains(sidePorts, port) })
	for _, evidence := range [][]int{called, main, declared, inFiles, published, fromImage} {
		ports = narrow(ports, evidence)
	}
	if len(ports) == 0 && http {
		return 80, true
	}
	if len(ports) == 0 {
		return 0, false
	}
	ports = narrow(ports, webPorts)
	if len(ports) > 1 && len(called) == 0 {
		c.refuse(u, "ports", "a service has one port, and the candidates are %v; list only one of them in ports or expose", ports)
	}
	return ports[0], http
}

// runsClient reports whether a data store's image runs another program than its server, such as a backup script.
func (u *unit) runsClient() bool {
	command := strings.Join(slices.Concat(u.Entrypoint, u.Command), " ")
	return u.known.data != "" && command != "" && !storeServer.MatchString(command)
}

var storeServer = regexp.MustCompile(`^-|(^|[/&;] ?|exec |\.sh |-c )(postgres|mysqld|mariadbd|mongod|sqlservr|[\w-]+-server|\w+search|qdrant|cassandra|neo4j)\b`)

// narrow keeps the candidates that the evidence supports, if there are any. Without candidates, it returns the evidence.
func narrow(candidates, evidence []int) []int {
	if len(candidates) == 0 {
		return slices.Compact(slices.Sorted(slices.Values(evidence)))
	}
	kept := slices.DeleteFunc(slices.Clone(candidates), func(port int) bool { return !slices.Contains(evidence, port) })
	if len(kept) == 0 {
		return candidates
	}
	return kept
}

func (c *converter) convertPort(u *unit) {
	if u.task {
		if len(u.Ports) > 0 {
			c.omit(u, "ports", "a task receives no connections")
		}
		if len(u.Expose) > 0 {
			c.omit(u, "expose", "a task receives no connections")
		}
		return
	}
	d := &u.out.Deploy
	port, calledWithHTTP := c.choosePort(u)
	d.Port = port
	// An address such as queue:7233 suggests gRPC or another protocol that the HTTP proxy would break.
	calledByPort := slices.ContainsFunc(c.callers(u), func(caller *unit) bool { return slices.Contains(caller.calls[u].ports, port) })
	otherProtocol := u.Build == nil && calledByPort && !calledWithHTTP && !slices.Contains(webPorts, port)
	http := !slices.Contains(tcpPorts, port) && u.known.data == "" && !otherProtocol
	public := false
	for _, p := range u.Ports {
		outside, _ := strconv.Atoi(p.Published) // 0 for a range
		switch {
		case p.Protocol == "udp" && port == 0:
			c.refuse(u, "ports", "a service cannot receive UDP")
		case p.Protocol == "udp" || int(p.Target) != port:
			c.omit(u, "ports", "%d/%s: a service has one TCP port, which is %d", p.Target, p.Protocol, port)
		case strings.HasPrefix(p.HostIP, "127.") || p.HostIP == "::1":
			c.omit(u, "ports", "%d is published only on loopback, so only peers reach it; `public: true` gives an HTTP service a URL", port)
		case http && p.AppProtocol != "tcp":
			public = true
		case u.known.data == "" && port != 27017 && outside >= 20000 && outside <= 29999:
			d.PublicPort = outside
		default:
			c.omit(u, "ports", "%d is not published, so only peers and `slipway service forward` reach it; see public_port", port)
		}
	}
	if !public {
		c.checkLostURL(u)
	}
	for _, text := range u.Expose {
		if !slices.Contains(addPort(nil, text), port) {
			c.omit(u, "expose", "%s: a service has one TCP port, which is %d", text, port)
		}
	}
	switch {
	case port == 0:
		u.note("no port was found, so it is a worker that no peer can call; set deploy.port if it serves requests")
	case public:
		u.note("port %d, with a public HTTP URL", port)
		if u.Build == nil && len(c.callers(u)) > 0 {
			c.warn(u, "its published port gets a public URL; if only other services need it, set `public: false` in %s", c.servicePath(u))
		}
	case calledWithHTTP || (http && slices.Contains(webPorts, port) && len(u.Ports) > 0):
		d.Public = new(false)
	default:
		d.Protocol = "tcp" // it carries any protocol
	}
}

// checkLostURL refuses an application whose published web port has lost to one that its peers call. A dependency loses only its console.
func (c *converter) checkLostURL(u *unit) {
	othersPublish := slices.ContainsFunc(c.others(u), func(other *unit) bool { return len(other.Ports) > 0 })
	supportsOthers := u.Build == nil && isDependency(u.Image) && othersPublish
	if supportsOthers || u.known.data != "" {
		return
	}
	for _, p := range u.Ports {
		port := int(p.Target)
		debugger := u.Build != nil && slices.Contains(sidePorts, port)
		web := p.Protocol != "udp" && !slices.Contains(tcpPorts, port) && !debugger
		if web && port != u.out.Deploy.Port && len(c.callers(u)) > 0 {
			c.refuse(u, "ports", "it publishes %d and other services call %d, but a service has only one port; remove one of the two uses",
				port, u.out.Deploy.Port)
		}
	}
}

var hostAddress = regexp.MustCompile(`(?://|@)(?:localhost|127\.0\.0\.1)(?::(\d+))?|host\.docker\.internal|^localhost($|[,: ])`)

// checkLocalAddresses warns of addresses that work only on the machine that runs Compose.
func (c *converter) checkLocalAddresses(u *unit, values map[string]string) {
	for _, name := range keys(values) {
		if hostAddress.MatchString(values[name]) {
			c.warn(u, "%s has an address of the local machine; replace it in %s with a peer or a public URL", name, c.servicePath(u))
		}
	}
}

// checkBrowserCalls warns of source code that calls another service at its published port.
func (c *converter) checkBrowserCalls(u *unit) {
	for _, other := range c.others(u) {
		for _, p := range other.Ports {
			url := "http://localhost:" + p.Published
			pattern := regexp.MustCompile(`["'\x60]` + regexp.QuoteMeta(url) + `\b`)
			if other.context != u.context && p.Published != "" && slices.ContainsFunc(u.texts, pattern.MatchString) {
				c.warn(u, "its files name %s, where %s will not be; make that address a setting", url, other.Name)
			}
		}
	}
}

func (c *converter) servicePath(u *unit) string {
	return path.Join(relative(c.Dir, u.home), ".slipway/service.yaml")
}
