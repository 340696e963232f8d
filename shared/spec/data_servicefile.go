package spec

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/workflow/cron"
)

const defaultKeepHourly = 24

var (
	databaseKeys = keySet{
		what: "a database", known: words(`type image cpu memory backup environments`),
		hints: map[string]string{"version": "set image, as in postgres:16", "resources": "set cpu and memory directly"},
	}
	databaseEnvironmentKeys = keySet{what: "the environment of a database", known: words(`image cpu memory backup`)}
	backupKeys              = keySet{
		what: "backup", known: words(`schedule tz keep dump restore`),
		hints: map[string]string{"retention": "did you mean keep?", "cron": "did you mean schedule?", "timezone": "did you mean tz?"},
	}
)

// dataReader reads the databases and backups of a service file.
type dataReader struct{ *serviceReader }

func (r *serviceReader) data() dataReader { return dataReader{r} }

// database reads a resource of the type postgres or redis into every environment.
func (r dataReader) database(key, n *yaml.Node, kind service.DatabaseType, base *draft, drafts []*draft) {
	name := key.Value
	if name == "localhost" || name == r.file.Service || name == "slipway" || strings.HasPrefix(name, "slipway-") {
		r.errorf(key, codeValue, "its name becomes a host name and a variable; choose one such as db", "a database cannot be called %s",
			name)
	}
	var m, overrides *mapping
	if n.Kind == yaml.MappingNode {
		if m = r.mapping(n, databaseKeys); m.has("environments") {
			overrides = r.pairs(m.at("environments"), "environments")
		}
	}
	if overrides != nil {
		for _, env := range overrides.list {
			if !slices.ContainsFunc(drafts, func(d *draft) bool { return d.name == env }) {
				r.errorf(overrides.keys[env], codeValue, "list it under environments at the top of the file",
					"the file has no environment %s", short(env))
			}
		}
	}
	for _, d := range append([]*draft{base}, drafts...) {
		own := overrides.at(d.name)
		if own != nil && isNone(own) {
			continue
		}
		db := service.Database{Name: name, Type: kind, Image: kind.DefaultImage()}
		d.set["resources."+name] = origin{node: key}
		r.settings(m, &db, d)
		if own != nil {
			settings := r.mapping(own, databaseEnvironmentKeys)
			r.settings(settings, &db, d)
			if v := settings.at("backup"); v != nil && !isNone(v) && d.Sandbox != nil {
				r.errorf(v, codeValue, "", "a sandbox cannot have backups")
			}
		}
		d.Config.Databases = append(slices.Clip(d.Config.Databases), db)
	}
}

// settings reads the keys of a database that can differ between environments.
func (r dataReader) settings(m *mapping, db *service.Database, d *draft) {
	if v := m.at("image"); v != nil {
		if image, ok := r.untemplated(v, "image"); ok {
			if db.Image = image; CheckImage(image) != nil {
				r.errorf(v, codeValue, "as in "+db.Type.DefaultImage(), "%q is not the name of an image", short(image))
			}
		}
	}
	r.limits(m, &db.Resources)
	if v := m.at("backup"); v != nil {
		r.backup(v, db.Name, db.Type, d)
	}
}

// volumeBackups reads the key backup of the volumes. Like the list of volumes, it replaces what is inherited.
func (r dataReader) volumeBackups(n *yaml.Node, d *draft) {
	d.Config.Backups = slices.DeleteFunc(slices.Clone(d.Config.Backups), func(p service.BackupPolicy) bool { return !p.Database })
	for _, item := range oneOrMore(n) {
		if item.Kind != yaml.MappingNode {
			continue
		}
		if m := r.pairs(item, "volumes"); m.has("name") && m.has("backup") {
			r.backup(m.at("backup"), m.at("name").Value, "", d)
		}
	}
}

func setBackup(c *service.Config, p service.BackupPolicy) {
	c.Backups = slices.DeleteFunc(slices.Clone(c.Backups), func(o service.BackupPolicy) bool {
		return o.Name == p.Name && o.Database == p.Database
	})
	c.Backups = append(c.Backups, p)
}

// backup reads none, a schedule, or a mapping that is merged over the inherited policy. kind is empty for a volume.
func (r dataReader) backup(n *yaml.Node, name string, kind service.DatabaseType, d *draft) {
	database := kind != ""
	p := service.DefaultBackup(name, database)
	p.Keep = 0 // it depends on the schedule
	if isNone(n) {
		p.Off = true
		setBackup(&d.Config, p)
		return
	}
	p = *cmp.Or(d.Config.Backup(name, database), &p)
	p.Off = false
	schedule, m := n, (*mapping)(nil)
	if n.Kind != yaml.ScalarNode {
		m = r.mapping(n, backupKeys)
		schedule = m.at("schedule")
	}
	if schedule != nil {
		r.backupSchedule(schedule, &p)
		if p.Continuous && kind != service.Postgres {
			r.errorf(schedule, codeValue, "use hourly or a cron expression", "only a postgres resource has continuous backups")
		}
	}
	if v := m.at("tz"); v != nil {
		p.TZ, _ = r.brief(v, "tz", MaxName)
		if _, err := cron.Zone(p.TZ); err != nil {
			r.errorf(v, codeValue, "as in UTC or Europe/Berlin", "tz: %s", err)
		}
	}
	if v := m.at("keep"); v != nil {
		p.Keep, _ = r.integer(v, "keep", 1, service.MaxKeptBackups)
	}
	for key, command := range map[string]*[]string{"dump": &p.Dump, "restore": &p.Restore} {
		switch v := m.at(key); {
		case v == nil:
		case database:
			r.errorf(m.keys[key], codeValue, "remove it", "a database has a built-in %s command", key)
		default:
			*command = r.commandFor(scriptRole{data: true}, v, key)
		}
	}
	if (len(p.Dump) == 0) != (len(p.Restore) == 0) {
		r.errorf(n, codeMissing, "dump writes the backup to standard output, and restore reads it from standard input",
			"a backup needs both dump and restore, or neither")
	}
	setBackup(&d.Config, p)
}

func (r dataReader) backupSchedule(n *yaml.Node, p *service.BackupPolicy) {
	text, ok := r.brief(n, "schedule", MaxName)
	if !ok {
		return
	}
	p.Schedule = cron.Normalize(text)
	p.Continuous = strings.EqualFold(p.Schedule, "continuous")
	if p.Continuous {
		p.Schedule = "daily"
	}
	const hint = `use continuous, hourly, daily, weekly, none, or a cron expression such as "30 2 * * *"`
	if schedule, err := cron.Parse(p.Cron(), time.UTC, ""); err != nil {
		r.errorf(n, codeValue, hint, "backup: %q is not a schedule: %s", short(text), err)
	} else if schedule.Next(time.Date(2028, 1, 1, 0, 0, 0, 0, time.UTC)).IsZero() {
		r.errorf(n, codeValue, hint, "backup: the schedule %q never matches", short(text))
	}
}

// dataFrom reads the environment from whose backups a sandbox starts.
func (r dataReader) dataFrom(m *mapping, d *draft) {
	if v := m.at("data_from"); v != nil {
		d.mark("data_from", v)
		if d.Config.DataFrom, _ = r.label(v, "environment"); d.Config.DataFrom == d.name {
			r.errorf(v, codeValue, "name an environment with backups, such as beta",
				"sandboxes cannot take their data from their own environment")
		}
	}
}

// settle applies the defaults of backups, and refuses names that a database already uses.
func (r dataReader) settle(d *draft) {
	c := &d.Config
	if c.DataFrom != "" && len(c.Databases)+len(c.Volumes) == 0 {
		r.errorf(d.set["data_from"].node, codeValue, "", "data_from has no effect without a database or a volume")
	}
	r.checkTemporary(d)
	// A sandbox has no backups. It keeps only the commands, with which it restores a dump.
	c.Backups = slices.DeleteFunc(slices.Clone(c.Backups), func(p service.BackupPolicy) bool {
		return c.Workflow != "" || d.Sandbox != nil && (c.DataFrom == "" || len(p.Restore) == 0)
	})
	for i := range c.Backups {
		if p := &c.Backups[i]; p.Keep == 0 && p.Schedule == "hourly" {
			p.Keep = defaultKeepHourly
		} else if p.Keep == 0 {
			p.Keep = service.DefaultKeptBackups
		}
	}
	slices.SortStableFunc(c.Backups, func(a, b service.BackupPolicy) int { return cmp.Compare(a.Name, b.Name) })
	if len(c.Backups) == 0 {
		c.Backups = nil
	}
	for _, db := range c.Databases {
		key, variable := "resources."+db.Name, db.Variable("URL")
		turnOff := "turn the resource off there with environments: { " + cmp.Or(d.name, "NAME") + ": none } in its mapping"
		_, plain := c.Env[variable]
		switch {
		case c.Workflow != "":
			r.errorf(d.blame("workflow", key), codeValue, turnOff, "resource %s needs containers, and a workflow deploys the service",
				db.Name)
		case plain || c.Secrets[variable] != "" || c.Composed[variable] != nil:
			r.errorf(cmp.Or(d.set["$"+variable].node, d.blame(key)), codeDuplicate, "remove it, or "+turnOff,
				"resource %s already sets the variable %s", db.Name, variable)
		case slices.ContainsFunc(c.Peers, func(p service.Peer) bool { return p.Name == db.Name }):
			r.errorf(d.blame(key), codeDuplicate, "rename the resource, or give the peer an alias", "a peer has the name of resource %s",
				db.Name)
		}
	}
}

// temporary reads the directories whose data need not outlive a container.
func (r dataReader) temporary(n *yaml.Node) (dirs []string) {
	const maxTemporary = 20
	items := oneOrMore(n)
	if len(items) > maxTemporary {
		r.errorf(n, codeLimit, "name a directory that contains them", "temporary has more than %d entries", maxTemporary)
		return nil
	}
	for _, item := range items {
		if dir, ok := processReader(r).containerPath(item, "temporary"); ok {
			dirs = append(dirs, dir)
		}
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

// checkTemporary refuses a temporary directory that a volume would keep.
func (r dataReader) checkTemporary(d *draft) {
	for _, dir := range d.Config.Temporary {
		for _, m := range d.Config.Volumes {
			if isBelow(dir, m.Path) {
				r.errorf(d.blame("temporary", "volumes"), codeValue, "remove one of them", "%s is temporary, and on volume %s", short(dir), m.Name)
			}
		}
	}
}
