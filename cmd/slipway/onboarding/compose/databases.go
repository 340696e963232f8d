package compose

import (
	"cmp"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/slipway-ci/slipway/shared/onboarding/project"
	"github.com/slipway-ci/slipway/shared/service"
)

// omitRest lists the keys of an absorbed service that its new form does not use.
func (c *converter) omitRest(u *unit, reason, used string) {
	kept := strings.Fields(used + " image environment env_file networks restart container_name expose profiles")
	settings := u.settings()
	for _, key := range keys(settings) {
		reportedElsewhere := !slices.Contains(converted, key) && key != "healthcheck" && key != "deploy"
		if settings[key] != nil && !slices.Contains(kept, key) && !reportedElsewhere {
			c.omit(u, key, "%s", reason)
		}
	}
}

// absorbDatabase makes PostgreSQL or Redis a resource of its client. A resource has a generated password, which only its
// owner gets, as NAME_URL and NAME_PASSWORD. In every other case the database stays a service, so that its clients still connect.
func (c *converter) absorbDatabase(db *unit) {
	kind := imageName(db.Image)
	if db.Build != nil || (kind != "postgres" && kind != "redis") || db.runsClient() || db.task {
		return
	}
	stays := func(reason string) { db.note("it is a service and not a %s resource, because %s", kind, reason) }
	clients := c.callers(db)
	if len(clients) != 1 {
		stays("a resource has exactly one client")
		return
	}
	if db.customized() {
		stays("it has its own command, settings or files")
		return
	}
	client := clients[0]
	name, env := resourceVariables(client, db)
	_, taken := client.out.Resources[name]
	taken = taken || slices.ContainsFunc(c.others(db), func(u *unit) bool { return project.Name(u.Name) == name })
	if service.CheckName("resource", name) != nil || taken {
		stays(client.Name + " must name it in one place only: NAME_URL without a driver or options, or for PostgreSQL NAME_HOST with NAME_PASSWORD")
		return
	}
	if client.out.Resources == nil {
		client.out.Resources = map[string]resource{}
	}
	maps.DeleteFunc(client.private, func(variable string, _ []span) bool { return env[variable] != client.env[variable] })
	client.env = env
	client.out.Resources[name] = resource{Type: kind, Image: db.Image}
	client.note("%s is the resource %s, which starts empty and has a generated password", db.Name, name)
	db.absorbed = true
	if len(db.env) > 0 {
		c.omit(db, c.environmentKey(db), "the resource has its own login and settings")
	}
	c.omitRest(db, "the resource has its own", "volumes")
}

// environmentKey returns the key that gives a service its variables. Compose adds those of env_file to environment.
func (c *converter) environmentKey(u *unit) string {
	written := c.position("services", u.Name, "environment") != c.position("services", u.Name)
	if len(u.EnvFiles) > 0 && !written {
		return "env_file"
	}
	return "environment"
}

func (u *unit) customized() bool {
	for name := range u.env {
		if strings.Contains(name, "ARGS") || name == "PGPORT" {
			return true
		}
	}
	mountsFiles := slices.ContainsFunc(u.Volumes, func(v types.ServiceVolumeConfig) bool { return !u.holdsData(v.Target) })
	return mountsFiles || len(u.Command)+len(u.Entrypoint)+len(u.Configs)+len(u.Secrets) > 0
}

// holdsData reports whether a mount point has a data store's files.
func (u *unit) holdsData(target string) bool {
	data := cmp.Or(u.env["PGDATA"], u.known.data)
	return u.known.data != "" && within(data, strings.TrimSuffix(target, "/"))
}

// resourceVariables returns the name with which a resource sets the variables that a client reads, and the client's
// remaining variables. The name is "" if there is none.
func resourceVariables(client, db *unit) (string, map[string]string) {
	var naming []string
	for _, name := range keys(client.env) {
		for _, host := range client.calls[db].names {
			if isHostVariable(name, client.env[name], host) || address(host).MatchString(client.env[name]) {
				naming = append(naming, name)
			}
		}
	}
	if len(naming) != 1 || naming[0] != strings.ToUpper(naming[0]) {
		return "", nil
	}
	env := maps.Clone(client.env)
	value := env[naming[0]]
	delete(env, naming[0])
	prefix, isURL := strings.CutSuffix(naming[0], "_URL")
	prefix, isHost := strings.CutSuffix(prefix, "_HOST")
	name := strings.ToLower(strings.ReplaceAll(prefix, "_", "-"))
	switch {
	case slices.ContainsFunc(client.calls[db].fixed, func(host string) bool { return host != name }):
		return "", nil // a script or a default in the source uses the old name
	case isURL && plainURL(value):
		delete(env, prefix+"_PASSWORD")
		return name, env
	case isHost && !strings.Contains(value, ":") && replaceLogin(env, prefix, db):
		return name, env
	}
	return "", nil
}

// plainURL reports whether a resource's URL can replace one, which has no driver's scheme or options.
func plainURL(text string) bool {
	u, err := url.Parse(text)
	if err != nil || !slices.Contains([]string{"postgres", "postgresql", "redis"}, u.Scheme) {
		return false
	}
	return slices.Contains([]string{"", "sslmode=disable", "schema=public"}, u.RawQuery)
}

// replaceLogin changes a client's variables to the login of a PostgreSQL resource. It fails if a part of the login is not among them.
func replaceLogin(env map[string]string, prefix string, db *unit) bool {
	password := db.env["POSTGRES_PASSWORD"]
	if password == "" || env[prefix+"_PASSWORD"] != password || env[prefix+"_URL"] != "" {
		return false
	}
	delete(env, prefix+"_PASSWORD")
	replace := func(value string, suffixes ...string) bool {
		found := value == "postgres"
		for _, suffix := range suffixes {
			if env[prefix+suffix] == value {
				env[prefix+suffix] = "postgres"
				found = true
			}
		}
		return found
	}
	user := cmp.Or(db.env["POSTGRES_USER"], "postgres")
	return replace(user, "_USER", "_USERNAME") && replace(cmp.Or(db.env["POSTGRES_DB"], user), "_DB", "_NAME", "_DBNAME", "_DATABASE")
}
