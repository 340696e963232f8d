package compose

import (
	"cmp"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/slipway-ci/slipway/shared/onboarding/project"
	"github.com/slipway-ci/slipway/shared/service"
)

var (
	systemPath = regexp.MustCompile(`^/$|^/(dev|proc|sys|lib|run|var/run|var/lib/docker|usr/src)(/|$)|\.sock$`)
	keepFile   = regexp.MustCompile(`(^|/)\.(gitkeep|keep|gitignore)$`)
	// dependencyDir matches what a volume protects from a mount of the source.
	dependencyDir = regexp.MustCompile(`/(node_modules|\.next|\.?venv|vendor|bundle)$`)
	dataFile      = regexp.MustCompile(`\.(db|sqlite3?|duckdb)$|/(db|data|database|acme)\.json$`)
	buildOutput   = regexp.MustCompile(`(^|/)(dist|build|_site|target)(/|$)`)
	dataDir       = regexp.MustCompile(`/(data|uploads?|media|storage|logs?)$`)
)

func (c *converter) convertMounts(u *unit) {
	for _, v := range u.Volumes {
		v.Target = path.Clean(v.Target)
		switch {
		case v.Type == types.VolumeTypeBind:
			c.convertBind(u, v)
		case v.Type == types.VolumeTypeTmpfs:
			c.omit(u, "volumes", "%s: %s", v.Target, omitted["tmpfs"])
		case v.Type != types.VolumeTypeVolume:
			c.refuse(u, "volumes", "%s: there are no mounts of type %s", v.Target, v.Type)
		case u.Build != nil && dependencyDir.MatchString(v.Target):
			c.omit(u, "volumes", "%s: a volume would keep the dependencies of the first release", v.Target)
		default:
			c.addVolume(u, cmp.Or(v.Source, path.Base(v.Target)), v)
		}
	}
	c.keepData(u)
	c.keepDeclared(u)
	c.declareTemporary(u)
	for _, ref := range u.Secrets {
		target := cmp.Or(ref.Target, ref.Source)
		if !path.IsAbs(target) {
			target = "/run/secrets/" + target
		}
		u.out.Deploy.Files[target] = secretFile{c.use(ref.Source, c.content(types.FileObjectConfig(c.model.Secrets[ref.Source])))}
		c.checkOwner(u, "secrets", types.FileReferenceConfig(ref))
	}
	for _, ref := range u.Configs {
		config := types.FileObjectConfig(c.model.Configs[ref.Source])
		target := path.Join("/", cmp.Or(ref.Target, ref.Source))
		if config.File != "" {
			c.convertBind(u, types.ServiceVolumeConfig{Source: config.File, Target: target, ReadOnly: true})
		} else {
			text := c.content(config)
			c.addContent(u, target, text, config.Environment != "" && len(c.privateSpans(config.Environment, text)) > 0)
		}
		c.checkOwner(u, "configs", types.FileReferenceConfig(ref))
	}
}

func (c *converter) checkOwner(u *unit, key string, ref types.FileReferenceConfig) {
	if ref.UID+ref.GID != "" || ref.Mode != nil {
		c.omit(u, key, "the owner and mode of %s: every user of the container can read the file", ref.Source)
	}
}

// content returns the text of a secret or config, or a placeholder if it is not on this machine.
func (c *converter) content(object types.FileObjectConfig) string {
	text, _ := os.ReadFile(object.File)
	return cmp.Or(string(text), object.Content, c.model.Environment[object.Environment], placeholder(object.Name))
}

// keepData gives a data store the volume that Docker would have created for its image.
func (c *converter) keepData(u *unit) {
	d := &u.out.Deploy
	if u.known.data == "" || u.runsClient() {
		return
	}
	data := cmp.Or(u.env["PGDATA"], u.known.data)
	if !slices.ContainsFunc(u.Volumes, func(v types.ServiceVolumeConfig) bool { return u.holdsData(v.Target) }) {
		c.refusePrivate(u, "environment.PGDATA", u.private["PGDATA"])
		c.addVolume(u, "data", types.ServiceVolumeConfig{Target: data})
		u.note("%s is on a volume, so that the data outlives a deployment", data)
	}
	if data == postgresData && u.env["PGDATA"] == "" {
		u.note("PGDATA is set, so that every version keeps its data on the volume")
		d.Env["PGDATA"] = data // the image of version 18 has another default
	}
}

// keepDeclared gives a volume to each VOLUME of a service's Dockerfile that has no mount. Compose keeps those when it replaces a container.
func (c *converter) keepDeclared(u *unit) {
	if u.project == nil || u.task {
		return
	}
	for _, dir := range u.project.Volumes() {
		mounted := slices.ContainsFunc(u.Volumes, func(v types.ServiceVolumeConfig) bool { return path.Clean(v.Target) == dir })
		kept := slices.ContainsFunc(u.out.Deploy.Volumes, func(mount string) bool { return strings.HasSuffix(mount, ":"+dir) })
		switch {
		case mounted || kept:
		case u.GetScale() > 1:
			c.warn(u, "VOLUME %s is temporary, because a service with several replicas cannot have a volume", dir)
		default:
			c.addVolume(u, path.Base(dir), types.ServiceVolumeConfig{Target: dir})
			u.note("VOLUME %s is on a volume, which keeps its files; later images do not change them", dir)
		}
	}
}

// declareTemporary lists each VOLUME of a service's image that has not become a volume, because a deployment would be refused.
// The VOLUMEs of a pulled image are unknown, unless it is a known one.
func (c *converter) declareTemporary(u *unit) {
	declared := slices.Clone(scratchDirs[imageName(u.Image)])
	if u.project != nil {
		declared = u.project.Volumes()
	} else if u.known.data != "" {
		declared = append(declared, u.known.data)
	}
	if u.project == nil { // a tmpfs often hides a VOLUME
		for _, mount := range u.Tmpfs {
			dir, _, _ := strings.Cut(mount, ":")
			declared = append(declared, dir)
		}
		for _, v := range u.Volumes {
			if v.Type == types.VolumeTypeTmpfs {
				declared = append(declared, v.Target)
			}
		}
	}
	var kept []string
	for _, mount := range u.out.Deploy.Volumes {
		_, dir, _ := strings.Cut(mount, ":")
		kept = append(kept, dir)
	}
	u.out.Deploy.Temporary = service.Uncovered(declared, kept)
}

func (c *converter) addVolume(u *unit, label string, v types.ServiceVolumeConfig) {
	c.checkSharing(u, v)
	twice := slices.ContainsFunc(u.Volumes, func(w types.ServiceVolumeConfig) bool {
		return w.Source == v.Source && path.Clean(w.Target) != v.Target
	})
	if twice && v.Source != "" {
		c.refuse(u, "volumes", "%s: the service mounts this volume at another path too; use one volume for each path", v.Target)
	}
	if v.ReadOnly || (v.Volume != nil && (v.Volume.NoCopy || v.Volume.Subpath != "")) {
		c.omit(u, "volumes", "the options of %s: a volume has none", v.Target)
	}
	d := &u.out.Deploy
	name := project.Name(label)
	if slices.ContainsFunc(d.Volumes, func(mount string) bool { return strings.HasPrefix(mount, name+":") }) {
		name = project.Name(v.Target)
	}
	d.Volumes = append(d.Volumes, name+":"+v.Target)
}

// convertBind tells the uses of a bind mount apart: data, a local secret, live reloading of the source, and configuration.
func (c *converter) convertBind(u *unit, v types.ServiceVolumeConfig) {
	name := c.local(v.Source)
	files := slices.DeleteFunc(c.filesAt(name), keepFile.MatchString)
	info, err := os.Stat(v.Source)
	isFile := err == nil && !info.IsDir()
	missingFile := err != nil && len(path.Ext(v.Target)) > 2 && !strings.HasPrefix(path.Base(v.Target), ".")
	shown := v.Source
	if name != "" {
		shown = relative(c.Dir, name)
	}
	onlyData := !slices.ContainsFunc(files, func(file string) bool { return !dataFile.MatchString(file) })
	forData := onlyData || u.holdsData(v.Target) || dataDir.MatchString(v.Target)
	writesData := !isFile && !v.ReadOnly && forData
	switch {
	case v.Target == "/etc/localtime" || v.Target == "/etc/timezone":
		c.omit(u, "volumes", "%s: set TZ in env instead", v.Target)
	case name == "" && (isFile || v.ReadOnly || systemPath.MatchString(filepath.ToSlash(v.Source))):
		c.refuse(u, "volumes", "a service cannot mount %s of the host", shown)
	case isFile && len(files) == 0 && !dataFile.MatchString(v.Target):
		c.addLocalFile(u, v, info.Size())
	case isFile && !v.ReadOnly && dataFile.MatchString(v.Target):
		c.refuse(u, "volumes", "each deployment would reset %s; mount a directory for it, which becomes a volume, or mark it :ro", shown)
	case len(files) == 0 && u.Build == nil && (buildOutput.MatchString(name) || v.Target == "/usr/share/nginx/html"):
		c.refuse(u, "volumes", "%s seems to be a build's output, and has no files that git does not ignore; build it in a Dockerfile", shown)
	case len(files) == 0 && u.Build != nil && buildOutput.MatchString(name):
		c.omit(u, "volumes", "%s: a volume would keep the build's output of the first release", shown)
	case len(files) == 0 && (missingFile || v.ReadOnly):
		c.refuse(u, "volumes", "%s does not exist, or git ignores it", shown)
	case len(files) == 0 && u.Build != nil && dependencyDir.MatchString(v.Target):
		c.omit(u, "volumes", "%s: the image has its own dependencies", shown)
	case len(files) == 0 || writesData:
		c.addVolume(u, path.Base(v.Target), v)
		c.warn(u, "%s is a new volume, without the files in %s", v.Target, shown)
	case u.Build == nil:
		c.warnOfIgnored(u, v.Source, files)
		u.copies = append(u.copies, [2]string{name, v.Target})
		u.note("the image has a copy of %s, owned by root; each deployment loses what the service writes there", shown)
		c.listMerge(u, v, isFile)
	case u.hasInImage(name, v.Target, isFile):
		c.warnOfIgnored(u, v.Source, files)
		c.omit(u, "volumes", "%s: the image is built from these files, and each deployment loses what the service writes there", shown)
	default:
		c.warnOfIgnored(u, v.Source, files)
		c.addFiles(u, name, v.Target, files)
		c.listMerge(u, v, isFile)
	}
}

// listMerge lists that copies, unlike a mount, do not replace a directory.
func (c *converter) listMerge(u *unit, v types.ServiceVolumeConfig, isFile bool) {
	if !isFile {
		c.omit(u, "volumes", "%s: the files that the image has there stay visible; delete those that interfere in the Dockerfile", v.Target)
	}
}

// warnOfIgnored names the first entries of a mounted directory that are not uploaded, and all such variable files.
func (c *converter) warnOfIgnored(u *unit, dir string, uploaded []string) {
	const maxShown = 5
	var missing []string
	_ = filepath.WalkDir(dir, func(file string, entry fs.DirEntry, _ error) error { // the upload reports unreadable files
		name := c.local(file)
		if keepFile.MatchString(name) || slices.ContainsFunc(uploaded, func(other string) bool { return within(other, name) }) {
			return nil
		}
		shown := len(missing) < maxShown || envFileName.MatchString(path.Base(name))
		if shown && path.Base(name) != ".git" {
			missing = append(missing, relative(c.Dir, name))
		}
		if entry != nil && entry.IsDir() {
			return fs.SkipDir
		}
		return nil
	})
	if len(missing) > 0 {
		c.warn(u, "the service does not get the files that git ignores, such as %s; a file that is mounted by itself becomes a secret",
			strings.Join(missing, ", "))
	}
}

func (u *unit) hasInImage(name, target string, isFile bool) bool {
	if u.project == nil || !within(name, u.context) {
		return false
	}
	inContext := relative(u.context, name)
	source := !isFile && (inContext == "." || inContext == "src")
	return u.project.Copies(inContext, target) || (source && u.project.BuildsFrom(inContext))
}

// addLocalFile makes a secret of a file that is not uploaded, such as a key or a .env.
func (c *converter) addLocalFile(u *unit, v types.ServiceVolumeConfig, size int64) {
	if size == 0 && !v.ReadOnly {
		c.refuse(u, "volumes", "%s: the file is empty, so a container seems to fill it, but it would be a read-only secret; "+
			"fill it first, mount a directory for it, or mark it :ro", v.Target)
		return
	}
	if !v.ReadOnly {
		c.omit(u, "volumes", "%s: the file is a secret, so the service cannot write to it", v.Target)
	}
	if size <= service.MaxContentSize {
		text := c.content(types.FileObjectConfig{File: v.Source, Name: v.Target})
		if !strings.Contains(text, "\x00") {
			u.out.Deploy.Files[v.Target] = secretFile{c.use(path.Base(v.Target), text)}
			return
		}
	}
	c.refuse(u, "volumes", "%s: git ignores the file, and a secret must be a text of at most 64 KiB; mount a directory for data", v.Target)
}

// addFiles mounts files into an image that the project's own Dockerfile builds.
func (c *converter) addFiles(u *unit, name, target string, files []string) {
	const maxFiles, maxTotal = 50, 128 << 10
	total := 0
	for _, file := range files {
		if file != name && irrelevantInImage.MatchString(file) {
			continue
		}
		text, err := os.ReadFile(filepath.Join(c.Root, file))
		total += len(text)
		if err != nil || len(text) > service.MaxContentSize || total > maxTotal || len(u.out.Deploy.Files) == maxFiles {
			c.refuse(u, "volumes", "%s is not in the image, and does not fit into deploy.files; COPY it to %s in the Dockerfile",
				relative(c.Dir, name), target)
			return
		}
		to := path.Join(target, relative(name, file))
		if within(file, u.home) && c.tracksContent(file) {
			u.out.Deploy.Files[to] = relative(u.home, file)
			continue
		}
		c.addContent(u, to, string(text), !c.tracksContent(file))
		c.warn(u, "%s is outside of the service's directory, so the service has a copy that later changes do not reach", relative(c.Dir, file))
	}
	u.note("deploy.files has the present files of %s, read-only", relative(c.Dir, name))
}

var irrelevantInImage = regexp.MustCompile(`(^|/)(\.slipway/|Dockerfile$|\.dockerignore$|(docker-)?compose[^/]*\.ya?ml$)`)

// addContent mounts a text: from a secret if it is private or holds a password, and otherwise from a new file.
func (c *converter) addContent(u *unit, target, text string, private bool) {
	if private || len(c.spans(text)) > 0 || randomValue.MatchString(text) || strings.Contains(text, placeholderPrefix) || secretSetting.MatchString(text) {
		u.out.Deploy.Files[target] = secretFile{c.use(path.Base(target), text)}
		return
	}
	name := path.Join(".slipway/files", target)
	u.extra = append(u.extra, File{Path: name, Text: text})
	u.out.Deploy.Files[target] = name
}

var secretSetting = regexp.MustCompile(`(?i)(password|secret|token)["']?\s*[:=]|requirepass`)
