package compose

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/onboarding/project"
	"github.com/slipway-ci/slipway/shared/service"
)

// convertPeers lists the services that u calls, and those that start before it on one of its networks.
// With all of a network's services, the peers would no longer give the order of deployment.
func (c *converter) convertPeers(u *unit) {
	for _, target := range c.others(u) {
		if _, depends := u.DependsOn[target.Name]; depends {
			u.out.DependsOn = append(u.out.DependsOn, target.out.Service)
		}
		k := cmp.Or(u.calls[target], &call{})
		earlier := slices.Index(c.units, target) < slices.Index(c.units, u) && u.known.data == ""
		wanted := earlier || u.calls[target] != nil
		hosts := target.hostNames(u)
		switch {
		case !wanted || len(hosts) == 0 || target.task:
		case target.out.Deploy.Port != 0:
			for _, host := range hosts {
				c.addPeer(u, target, host, slices.Contains(k.names, host))
			}
		case len(k.names) > 0:
			c.refuse(target, "", "%s calls it, but its port is unknown; add `expose: [PORT]`", u.Name)
		case u.calls[target] != nil:
			c.warn(u, "it depends on %s, but cannot call it, because no port is known; if it must, add `expose: [PORT]` there", target.Name)
		}
	}
	c.listLostNames(u)
}

// addPeer adds one name of a peer. A name that the caller is not known to use still counts, because an image can have it as a default.
func (c *converter) addPeer(u, target *unit, host string, used bool) {
	valid := service.CheckName("peer", strings.ToLower(host)) == nil
	optional := !used && host != target.Name
	private := len(c.origins.words[host]) > 0
	taken := u.reaches(host) || host == u.out.Service || c.model.Services[host].Name != ""
	if optional && (!valid || private || taken) {
		return
	}
	entry := peer{Name: target.out.Service, As: c.alias(u, target, host)}
	if !valid && !used && u.calls[target] != nil {
		c.warn(u, "it reaches %s as %s, which is a valid host name; if its image has the old name as a default, set the new one", host, entry.As)
	}
	if entry.As == entry.Name {
		entry.As = ""
	}
	if !slices.Contains(u.out.Peers, entry) {
		u.out.Peers = append(u.out.Peers, entry)
	}
}

// reaches reports whether a host name resolves in the converted service.
func (u *unit) reaches(host string) bool {
	host = strings.ToLower(host)
	_, isResource := u.out.Resources[host]
	return isResource || slices.ContainsFunc(u.out.Peers, func(p peer) bool { return cmp.Or(p.As, p.Name) == host })
}

// listLostNames lists the names that resolve only in Compose.
func (c *converter) listLostNames(u *unit) {
	var lost []string
	for _, target := range c.units {
		if target != u && !target.task {
			lost = append(lost, slices.DeleteFunc(target.hostNames(u), u.reaches)...)
		}
	}
	const onlyPeers = "it reaches only its peers, and not these names: %s"
	switch {
	case len(lost) == 0:
	case u.choosesNetworks():
		c.omit(u, "networks", onlyPeers, strings.Join(lost, ", "))
	default:
		u.note(onlyPeers, strings.Join(lost, ", "))
	}
	own := &call{}
	settings := &unit{ServiceConfig: u.ServiceConfig, env: u.env} // its source is often also that of its callers
	for _, host := range u.hostNames(u) {
		if host != u.out.Service {
			own.search(settings, host)
		}
	}
	if len(own.names) > 0 && u.known.data == "" { // a data store often shares the env_file of its clients
		c.warn(u, "its variables or command have its own name %s, which does not resolve in its container; "+
			"if it calls or binds that name, use localhost or 0.0.0.0", strings.Join(own.names, " and "))
	}
}

// choosesNetworks reports whether a service has other networks than the one that Compose gives it without the key.
func (u *unit) choosesNetworks() bool {
	for name, settings := range u.Networks {
		if name != "default" || settings != nil {
			return true
		}
	}
	return false
}

// checkOnLoopback replaces a service's own names in its health check. A name leads to the proxy, which serves only healthy instances.
func (u *unit) checkOnLoopback(command []string) {
	for _, host := range u.hostNames(u) {
		own := regexp.MustCompile(`(://|(?:^| )(?:-h|--host)[ =]?)` + regexp.QuoteMeta(host) + `($|[/\s"']|:\d)`)
		for i, word := range command {
			command[i] = own.ReplaceAllString(word, "${1}127.0.0.1${2}")
			if i > 0 && word == host && slices.Contains([]string{"-h", "--host"}, command[i-1]) {
				command[i] = "127.0.0.1"
			}
			if command[i] != word {
				u.note("its health check calls 127.0.0.1 instead of %s", host)
			}
		}
	}
}

// alias returns the name of a peer. If the Compose name is not valid, it replaces that name in the caller's variables.
func (c *converter) alias(u, target *unit, host string) string {
	if host != target.Name {
		c.refusePrivate(target, "", c.origins.words[host])
	}
	alias := project.Name(host)
	k := u.calls[target]
	if service.CheckName("peer", strings.ToLower(host)) == nil || k == nil {
		return alias
	}
	if slices.Contains(k.fixed, host) {
		c.refuse(u, "", "its files or command call %s, which is not a valid host name; rename it to %s", host, alias)
	}
	word := regexp.MustCompile(`(^|//|[@=,(\s])` + regexp.QuoteMeta(host) + `($|[/?;,\s]|:\d)`)
	for _, name := range keys(u.env) {
		value := u.env[name]
		if isHostVariable(name, value, host) || address(host).MatchString(value) {
			u.env[name] = word.ReplaceAllString(value, "${1}"+alias+"${2}")
			if len(u.private[name]) > 0 && len(alias) != len(host) { // the spans have moved
				u.private[name] = []span{{end: len(u.env[name]), private: true}}
			}
			u.note("%s names %s instead of %s, which is not a valid host name", name, alias, host)
		}
	}
	return alias
}
