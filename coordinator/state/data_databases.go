package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() {
	addOp[DeployDatabase](4)
	addOp[ForgetDatabase](4)
}

// dataTables describe databases and backups. Like the other hosting tables, they survive a restore.
type dataTables struct {
	databases *table[string, *Database]
	transfers *table[string, *service.Transfer]
}

// Database is what outlives a companion: the password that its data directory was initialized with.
type Database struct {
	Key      service.Key // of the companion
	Tenant   ci.TenantID
	Type     service.DatabaseType
	Password ci.Sealed
	// Attempt is the ID of the owner's deployment that caused the companion's latest one.
	Attempt string
	// Rotation is the ID of the companion's deployment that is trying NextPassword.
	Rotation     string    `json:",omitempty"`
	NextPassword ci.Sealed `json:",omitzero"`
	// LiveRotation is the ID of the owner's restart that waits for the running server to accept NextPassword.
	LiveRotation string `json:",omitempty"`
	// PasswordID is the service.Assignment.PasswordID of Password. It is empty until the first live rotation has ended.
	PasswordID string `json:",omitempty"`
	// PreviousPassword returns if the owner's restart whose ID is PasswordID does not succeed. It is set until that restart ends.
	PreviousPassword ci.Sealed `json:",omitzero"`
	// Purpose is set after a handover, because the passwords stay sealed for the companion's first name.
	Purpose string `json:",omitempty"`
}

// PasswordPurpose returns the purpose for which the database's passwords are sealed.
func (d *Database) PasswordPurpose() string {
	return cmp.Or(d.Purpose, service.DatabasePasswordPurpose(d.Key))
}

var databaseTable = register(tableSpec[string, *Database]{
	name: "database", field: func(t *tables) **table[string, *Database] { return &t.databases },
	less: cmp.Less[string], key: func(d *Database) string { return d.Key.String() },
})

// Data reads the databases and backups of a view.
type Data struct{ v *View }

// DataOf returns the databases and backups of a view.
func DataOf(v *View) Data { return Data{v} }

// Database returns the row of a companion, or nil.
func (d Data) Database(k service.Key) *Database {
	row, _ := d.v.t.databases.get(k.String())
	return row
}

// Databases returns the rows of all companions, including the removed ones that still have a volume.
func (d Data) Databases() []*Database { return rowsOf(d.v.t.databases) }

// DatabasesOf is Databases for one owner.
func (d Data) DatabasesOf(owner service.Key) (list []*Database) {
	prefix := service.Key{Environment: owner.Environment, Service: owner.Service}.Companion("").String()
	d.v.t.databases.ascend(prefix, func(key string, row *Database) bool {
		if row.Key.Owner() == owner {
			list = append(list, row)
		}
		return strings.HasPrefix(key, prefix)
	})
	return list
}

// CompanionNames returns the service names of a tenant's companions, which View.ServiceNames leaves out.
func (d Data) CompanionNames(tenant ci.TenantID) (names []string) {
	for _, row := range d.Databases() {
		if row.Tenant == tenant && !slices.Contains(names, row.Key.Service) {
			names = append(names, row.Key.Service)
		}
	}
	return names
}

// Wanted returns the deployment of an owner that defines a resource, or nil if none needs it: the one that
// rolls out, serves or still has instances. A sandbox also keeps the data of a deployment that failed.
func (d Data) Wanted(owner service.Key, resource string) *service.Deployment {
	s := d.v.Service(owner)
	if s == nil {
		return nil
	}
	numbers := []int{s.Target, s.Current}
	for i := range s.Instances {
		numbers = append(numbers, s.Instances[i].Deployment)
	}
	if owner.Sandbox != "" {
		numbers = append(numbers, s.Last)
	}
	for _, number := range numbers {
		if dep := d.v.Deployment(owner, number); dep != nil && dep.Config.Database(resource) != nil {
			return dep
		}
	}
	return nil
}

// companionConfig returns the configuration of a database, with the limits that a quota needs.
func (d Data) companionConfig(owner *service.Deployment, db *service.Database) service.Config {
	c, quota := db.Config(), d.v.Tenant(owner.Tenant).Quota
	c.Resources.MilliCPU = cmp.Or(c.Resources.MilliCPU, min(quota.MilliCPU, defaultInstanceCPU))
	c.Resources.Memory = cmp.Or(c.Resources.Memory, min(quota.Memory, defaultInstanceMemory))
	c.Registry, c.DataFrom = owner.Config.Registry, owner.Config.DataFrom
	return c
}

// Outdated reports whether a rollout needs a new deployment of one of its databases. Only a change of the resource's
// own keys restarts it. A rollback never does, because an older server may be unable to read the data.
func (d Data) Outdated(owner *service.Deployment, db *service.Database) bool {
	s := d.v.Service(owner.Key.Companion(db.Name))
	if s == nil || s.Removing {
		return true
	}
	has := d.v.Deployment(s.Key, cmp.Or(s.Target, s.Current))
	if has == nil || has.Config.Runs != db.Type {
		return true
	}
	return owner.Kind == service.KindDeploy &&
		!slices.Equal(d.v.Release(has.Release).File.Default.Config.Databases, []service.Database{*db})
}

// FailedFor returns the deployment of a database that was started for a rollout and has not succeeded, or nil.
func (d Data) FailedFor(owner *service.Deployment, db *service.Database) *service.Deployment {
	s := d.v.Service(owner.Key.Companion(db.Name))
	if s == nil || s.Removing {
		return nil
	}
	rotation := d.v.DeploymentByID(s.Key, owner.ID)
	if rotation != nil && rotation.Phase.Terminal() && rotation.Phase != service.PhaseSucceeded && d.v.Level() >= setupLevel {
		return rotation
	}
	if d.Outdated(owner, db) && d.Database(s.Key).Attempt == owner.ID {
		return d.v.Deployment(s.Key, s.Last)
	}
	return nil
}

// Wait returns why a rollout cannot pull its image yet, or "". Progressing says that the awaited
// work ends by itself, or fails the rollout.
func (d Data) Wait(target *service.Deployment) (why string, progressing bool) {
	if seeds := d.Unseeded(target); len(seeds) > 0 {
		return fmt.Sprintf("volume %s is being restored from a backup of %s", seeds[0].Name, target.Config.DataFrom), true
	}
	if a := d.unreportedHost(target); a != nil {
		return fmt.Sprintf("agent %s has not reported its volumes since the cluster was restored, and may have this service's data; "+
			"start that agent, or remove it", a.Name), false
	}
	if d.AwaitsUpgrade(target.Key) {
		return "the new image is being compared with the previous one", true
	}
	for _, db := range target.Config.Databases {
		volume := d.v.Volume(target.Key.Companion(db.Name), service.DatabaseVolume)
		switch s := d.v.Service(target.Key.Companion(db.Name)); {
		case d.FailedFor(target, &db) != nil:
			return "resource " + db.Name + " is returning to its previous deployment", true
		case d.Outdated(target, &db):
			return "resource " + db.Name + " is being created", true
		case d.Database(s.Key).LiveRotation != "":
			return "resource " + db.Name + " is receiving its new password", false
		case s.Target != 0:
			return "resource " + db.Name + " is starting" + prefixed(": ", s.Waiting), true
		case d.OnProbation(volume), d.Hold(s.Key) != "" && d.Replacing(s.Key) != nil:
			return "resource " + db.Name + " is starting on a new volume", true
		case d.v.HealthyInstances(s) == 0 && target.Kind != service.KindRollback:
			return fmt.Sprintf("resource %s is not healthy; see `slipway service show %s --service %s`",
				db.Name, s.Key.Environment, s.Key.Service), false
		}
	}
	return "", false
}

// OnProbation reports whether a volume, which may be nil, is new and will be replaced by the previous one unless its instance starts.
func (d Data) OnProbation(volume *service.Volume) bool {
	return volume != nil && volume.Probation != nil && d.Reachable(volume.Agent) && d.canUndo(volume)
}

func prefixed(prefix, text string) string {
	if text == "" {
		return ""
	}
	return prefix + text
}

// attach gives an assignment the addresses and passwords of its databases. Variables of the service file take precedence.
func (d Data) attach(a *service.Assignment, dep *service.Deployment) {
	a.Credentials = a.Credentials || dep.Config.Runs != "" || len(dep.Config.Databases) > 0
	if row := d.Database(dep.Key); row != nil {
		a.PasswordID = cmp.Or(row.LiveRotation, row.PasswordID)
	}
	if len(dep.Config.Databases) == 0 {
		return
	}
	secrets := map[string]string{}
	maps.Copy(secrets, a.Config.Secrets)
	free := func(variable string) bool {
		_, set := a.Env[variable]
		return !set && secrets[variable] == "" && a.Config.Composed[variable] == nil
	}
	for _, db := range dep.Config.Databases {
		for variable, value := range db.Env() {
			if free(variable) {
				a.Env[variable] = value
			}
		}
		for suffix, name := range map[string]string{"URL": service.URLSecret(db.Name), "PASSWORD": service.PasswordSecret(db.Name)} {
			if free(db.Variable(suffix)) {
				secrets[db.Variable(suffix)] = name
			}
		}
	}
	a.Config.Secrets, a.Config.Peers = secrets, slices.Concat(a.Config.Peers, databasePeers(dep))
}

// ForStep returns the variables, secrets and peers that a step beside a deployment receives: those of its instances.
func (d Data) ForStep(dep *service.Deployment) *service.Assignment {
	a := &service.Assignment{Config: dep.Config, Env: d.v.DeploymentEnv(dep)}
	if d.v.Level() >= originLevel { // from which AuthorizeTarget guards the databases
		d.attach(a, dep)
	}
	return a
}

// databasePeers returns the aliases under which a deployment calls its companions.
func databasePeers(d *service.Deployment) (peers []service.Peer) {
	for _, db := range d.Config.Databases {
		peers = append(peers, service.Peer{Name: db.Name, Service: d.Key.Companion(db.Name).Service})
	}
	return peers
}

// admit refuses a deployment whose databases could not be approved or could never start.
func (d Data) admit(dep *service.Deployment) error {
	if dep.Config.DataFrom != "" {
		if err := d.checkDataFrom(dep); err != nil {
			return err
		}
	}
	for _, db := range dep.Config.Databases {
		key := dep.Key.Companion(db.Name)
		if row := d.Database(key); row != nil && row.Type != db.Type && d.holdsData(key) {
			return ci.FieldErrorf(ci.Conflict, "resources",
				"resource %s holds %s data, so it cannot become %s; give the new resource another name",
				db.Name, row.Type, db.Type)
		}
		// The last release refuses this at every level, so a level check would make its members diverge from newer ones.
		if volume := d.v.Volume(key, service.DatabaseVolume); volume != nil && volume.Tenant != dep.Tenant {
			return ci.FieldErrorf(ci.Conflict, "resources", "resource %s has a volume of another tenant; give it another name", db.Name)
		}
		restored := d.v.Volume(key, service.DatabaseVolume)
		if restored != nil && restored.Setup != nil && restored.Setup.Config.Runs != db.Type {
			return ci.FieldErrorf(ci.Conflict, "resources", "resource %s has a volume with %s data; give the new resource another name",
				db.Name, restored.Setup.Config.Runs)
		}
		// The tag is resolved after the gates. No member controls the official images of Docker Hub.
		mutable := strings.Contains(db.Image, "/") && !strings.Contains(db.Image, "@sha256:")
		if mutable && d.Outdated(dep, &db) && d.v.GuardOf(dep.Tenant, dep.Key, &d.v.Release(dep.Release).File).Any() {
			return ci.FieldErrorf(ci.Invalid, "resources",
				"resource %s: %s is guarded, and an approval cannot cover a tag; write %s@sha256:DIGEST",
				db.Name, dep.Key, db.Image)
		}
	}
	return nil
}

// holdsData reports whether a companion runs or has a volume.
func (d Data) holdsData(k service.Key) bool {
	return d.v.Service(k) != nil || len(d.v.VolumesOf(k)) > 0
}

// holdsName reports whether a service name has databases or backups, which its next owner must not inherit.
func (d Data) holdsName(name string) bool {
	return slices.ContainsFunc(d.Databases(), func(row *Database) bool { return row.Key.Owner().Service == name }) ||
		slices.ContainsFunc(d.AllTransfers(), func(t *service.Transfer) bool { return t.Good() && t.Volume.Key.Owner().Service == name })
}

// CheckNotCompanion refuses an operation that would change a database apart from its owner's service file.
func CheckNotCompanion(k service.Key) error {
	if k.Resource() == "" {
		return nil
	}
	return ci.FieldErrorf(ci.Invalid, "service", "%s is resource %s of service %s; change it in that service's file",
		ci.Cut(k.Service, 100), ci.Cut(k.Resource(), 100), ci.Cut(k.Owner().Service, 100))
}

// DeployDatabase starts or changes the companion of a resource, as a deployment of its owner defines it.
// That deployment has passed the gates. It is idempotent by ID.
type DeployDatabase struct {
	ID         string // of the new deployment and its release
	Owner      service.Key
	Deployment int
	Resource   string
	// Password is used unless the companion has data.
	Password ci.Sealed
}

// Name returns "database.deploy".
func (*DeployDatabase) Name() string { return "database.deploy" }

func (o *DeployDatabase) apply(x *tx) error {
	v, key := x.view(), o.Owner.Companion(o.Resource)
	data, owner := DataOf(v), v.Deployment(o.Owner, o.Deployment)
	if err := checkID("deployment", o.ID); err != nil || v.DeploymentByID(key, o.ID) != nil {
		return err
	}
	s := cmp.Or(v.Service(key), &service.Service{Key: key, CreatedAt: x.stamp.Wall})
	if owner == nil || owner != data.Wanted(o.Owner, o.Resource) || s.Removing || v.Tenant(owner.Tenant) == nil {
		return ci.Errorf(ci.Conflict, "service %s has changed", o.Owner)
	}
	db, from := owner.Config.Database(o.Resource), v.Release(owner.Release)
	logins := slices.DeleteFunc(slices.Clone(owner.Secrets), func(p service.PinnedSecret) bool { return p.ID.Kind != ci.SecretRegistry })
	d := &service.Deployment{
		ID: o.ID, Key: key, Number: s.Last + 1, Tenant: owner.Tenant, Kind: service.KindDeploy, Release: o.ID,
		Config: data.companionConfig(owner, db), Note: fmt.Sprintf("for %s %s", o.Owner.Service, from.Name()),
		Secrets: logins,
		Phase:   service.PhasePulling, PhaseSince: x.stamp.Cluster, By: owner.By, StartedAt: x.stamp.Wall,
	}
	if err := v.admitReplicas(d, 1); err != nil {
		return err
	}
	row := Database{Key: key, Tenant: d.Tenant, Type: db.Type, Password: o.Password, Attempt: owner.ID}
	if old := data.Database(key); old != nil && data.holdsData(key) {
		row.Purpose = old.Purpose
		row.PasswordID = old.PasswordID
		row.PreviousPassword = old.PreviousPassword
		if row.Password = old.Password; old.Type != db.Type {
			return ci.Errorf(ci.Invalid, "it holds %s data", old.Type)
		}
	}
	definition := service.Config{Databases: []service.Database{*db}} // Data.Outdated compares with it
	r := &service.Release{
		ID: o.ID, Service: key.Service, Tenant: d.Tenant, Image: db.Image, Trust: from.Trust,
		File:      service.File{Service: key.Service, Default: service.Settings{Config: definition}},
		CreatedBy: owner.By, CreatedAt: x.stamp.Wall,
	}
	var previous *service.VolumeSetup // of a database that returns to its volume
	volume := v.Volume(key, service.DatabaseVolume)
	if s.Current == 0 && volume != nil && !volume.Deleting {
		previous = volume.Setup
	}
	if imageDigest.MatchString(r.Image) {
		r.Digest = r.Image
	} else if current := v.Deployment(key, s.Current); current != nil && v.Release(current.Release).Image == r.Image {
		r.Digest = v.Release(current.Release).Digest // a change of the limits is no upgrade
		r.Platforms = v.Release(current.Release).Platforms
	} else if previous != nil && previous.Release.Image == r.Image {
		r.Digest = previous.Release.Digest
	}
	s = editService(s)
	if s.Target != 0 {
		x.endDeployment(s, service.PhaseCanceled, fmt.Sprintf("superseded by deployment %d", d.Number))
	}
	if previous != nil && db.Type == service.Postgres && previous.Release.Digest != r.Digest {
		x.reviveDatabase(s, previous, d.Config) // so that the new image is an upgrade
		d.Number = s.Last + 1
	}
	r.Number = nextCompanionRelease(x.view(), key)
	s.Tenant, s.Last, s.Target, s.Waiting = d.Tenant, d.Number, d.Number, ""
	x.t.databases.put(key.String(), &row)
	x.t.releases.put(r.ID, r)
	x.t.deployments.put(deploymentKey{key, d.Number}, d)
	x.pruneDeployments(s)
	x.putService(s)
	x.pruneCompanionReleases(key)
	entry := x.deploymentEntry(d, "started with image "+r.Image)
	entry.Reason = d.Note
	x.record(entry, true)
	return nil
}

// pruneCompanionReleases deletes the releases of a companion that no deployment uses.
func (x *tx) pruneCompanionReleases(k service.Key) {
	if k.Resource() == "" {
		return
	}
	for _, r := range x.view().Releases(k.Service) {
		if !x.t.deployments.indexes[deploymentsByRelease].has(r.ID) {
			x.t.releases.delete(r.ID)
		}
	}
}

// ForgetDatabase deletes the password of a companion that has neither a service nor a volume.
type ForgetDatabase struct{ Key service.Key }

// Name returns "database.forget".
func (*ForgetDatabase) Name() string { return "database.forget" }

func (o *ForgetDatabase) apply(x *tx) error {
	if DataOf(x.view()).holdsData(o.Key) {
		return ci.Errorf(ci.Conflict, "%s still has data", o.Key)
	}
	x.t.databases.delete(o.Key.String())
	return nil
}
