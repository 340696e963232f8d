package compose

import (
	"cmp"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

var taskName = regexp.MustCompile(`(?i)(^|[_.-])(migrat(e|or|ions?)|seed(er|s)?|init(db)?|setup|bootstrap|fixtures)$|^(init|setup|seed|migrate|create)[_.-]`)

// findTask decides whether a service runs to completion. Compose knows that only of one that another awaits.
func (c *converter) findTask(u *unit) {
	awaited := false
	serves := len(u.Ports)+len(u.Expose) > 0 || (u.known.port != 0 && !u.runsClient())
	othersRestart := false
	for _, other := range c.others(u) {
		condition := other.DependsOn[u.Name].Condition
		called := other.calls[u] != nil && len(other.calls[u].names) > 0
		awaited = awaited || condition == types.ServiceConditionCompletedSuccessfully
		serves = serves || called || condition == types.ServiceConditionHealthy
		othersRestart = othersRestart || other.alwaysRestarts()
	}
	seemsTask := taskName.MatchString(u.Name) || (u.Restart == types.RestartPolicyNo && othersRestart)
	guessed := seemsTask && !serves && !u.alwaysRestarts() && u.GetScale() > 0
	u.task = awaited || guessed
	if u.task && !awaited {
		c.warn(u, "it seems to be a task, so it runs once in each deployment; if it should keep running, give it `restart: always` and convert again")
	}
	if u.task && u.Restart != "" {
		c.omit(u, "restart", taskRestarts)
	}
}

func (u *unit) alwaysRestarts() bool {
	return u.Restart == types.RestartPolicyAlways || u.Restart == types.RestartPolicyUnlessStopped
}

// absorbTask makes a task the `before` command of the first service that depends on it, so that both have one release and the same volumes.
// A task that this service cannot run becomes a service of its own.
func (c *converter) absorbTask(task *unit) {
	waiting := slices.DeleteFunc(c.others(task), func(u *unit) bool { return u.DependsOn[task.Name].Condition == "" })
	if !task.task || len(waiting) == 0 || !waiting[0].canRun(task) {
		return
	}
	u := waiting[0]
	task.absorbed = true
	u.before = task
	inherited := slices.DeleteFunc(keys(u.env), func(name string) bool { return task.Environment[name] != nil })
	if len(inherited) > 0 {
		u.note("its task %s also gets these variables: %s", task.Name, strings.Join(inherited, ", "))
	}
	prefix := u.adoptVariables(task)
	if len(task.entrypoint()) > 0 {
		task.Entrypoint = slices.Concat(prefix, task.Entrypoint)
	} else {
		task.Command = slices.Concat(prefix, task.Command)
	}
	c.findCalls(u)
	for target, k := range task.calls {
		u.calls[target] = cmp.Or(u.calls[target], &call{})
		u.calls[target].add(k)
	}
	maps.Copy(u.DependsOn, task.DependsOn)
	for _, other := range waiting[1:] {
		other.DependsOn[u.Name] = other.DependsOn[task.Name]
	}
	u.note("the command of %s runs before each rollout, with this service's mounts, limits and peers", task.Name)
	c.omitRest(task, "it runs with the settings of "+u.Name, "build command entrypoint depends_on volumes secrets configs user working_dir")
}

func (u *unit) canRun(task *unit) bool {
	ownVariables := false
	for name, value := range task.env {
		own, set := u.env[name]
		if set && own != value {
			return false
		}
		ownVariables = ownVariables || !set
	}
	// The program env sets those variables, and an entrypoint might not start it.
	noEntrypoint := u.project != nil && !u.project.HasEntrypoint()
	knownProgram := task.Entrypoint != nil || (noEntrypoint && len(task.Command) > 0)
	if u.task || u.before != nil || (ownVariables && !knownProgram) {
		return false
	}
	sameImage := reflect.DeepEqual(u.Build, task.Build)
	if task.Build == nil {
		sameImage = task.Image == u.Image
	}
	keepsUser := task.User != "" || u.User == "" // `before` cannot name the image's user
	sameMounts := subset(task.mounts(), u.mounts()) && subset(task.Secrets, u.Secrets) && subset(task.Configs, u.Configs)
	sameNetworks := subset(keys(task.Networks), keys(u.Networks)) && subset(task.Links, u.Links)
	return sameImage && sameMounts && sameNetworks && keepsUser && task.WorkingDir == u.WorkingDir
}

// mounts returns the source and target of each mount.
func (u *unit) mounts() [][2]string {
	var mounts [][2]string
	for _, v := range u.Volumes {
		mounts = append(mounts, [2]string{v.Source, v.Target})
	}
	return mounts
}

// convertTask writes the `before` command of a task, or of the service that has absorbed one.
func (c *converter) convertTask(u *unit) {
	d := &u.out.Deploy
	task := u.before
	if u.task {
		task = u
		d.Replicas = new(0)
		u.note("it has no replicas: its command runs once in each deployment, as `before`")
	}
	if task == nil {
		return
	}
	if task.GetScale() != 1 {
		c.refuse(task, "scale", "a task runs in exactly one container")
	}
	command, args := c.convertCommand(u, task)
	d.Before = &beforeSection{Command: command}
	if len(command) == 0 {
		d.Before.Args = &args
	}
	if task.User != u.User {
		d.Before.User = task.User
	}
	switch {
	case len(d.Volumes) == 0 || u.task:
	case task.mountsAny(d.Volumes):
		u.note("the service stops while %s changes its data", task.Name)
	default:
		d.Before.Volumes = new(false)
	}
}

// mountsAny reports whether one of u's mounts is or contains a converted volume.
func (u *unit) mountsAny(volumes []string) bool {
	return slices.ContainsFunc(volumes, func(volume string) bool {
		_, dir, _ := strings.Cut(volume, ":")
		return slices.ContainsFunc(u.Volumes, func(v types.ServiceVolumeConfig) bool { return within(dir, strings.TrimSuffix(v.Target, "/")) })
	})
}

// adoptVariables returns the words that give a task its own variables. Secrets and addresses must be those of the service.
func (u *unit) adoptVariables(task *unit) []string {
	words := []string{"env"}
	for _, name := range keys(task.env) {
		value := task.env[name]
		_, shared := u.env[name]
		switch {
		case shared:
		case len(task.private[name]) > 0 || sensitiveName(name) || randomValue.MatchString(value) || strings.ContainsAny(value, ":=") || strings.Contains(name, "HOST"):
			u.env[name] = value
			u.private[name] = task.private[name]
			u.note("the service itself also gets %s, because the command of %s has no secrets or peers of its own", name, task.Name)
		default:
			words = append(words, name+"="+value)
		}
	}
	if len(words) == 1 {
		return nil
	}
	return words
}

func subset[T any](some, all []T) bool {
	for _, item := range some {
		if !slices.ContainsFunc(all, func(other T) bool { return reflect.DeepEqual(item, other) }) {
			return false
		}
	}
	return true
}
