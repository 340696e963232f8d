package compose

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/onboarding/project"
)

// inspect reads the Dockerfile of a service with a build.
func (c *converter) inspect(u *unit) {
	u.context = c.local(u.Build.Context)
	if u.context == "" {
		c.refuse(u, "build.context", "the context must be a directory of this project's work tree")
		return
	}
	b := &u.out.Build
	b.Target = u.Build.Target
	b.Args = u.Build.Args.ToMapping()
	if u.Build.DockerfileInline != "" {
		return
	}
	dockerfile := path.Join(u.context, filepath.ToSlash(u.Build.Dockerfile))
	if filepath.IsAbs(u.Build.Dockerfile) {
		dockerfile = c.local(u.Build.Dockerfile)
	}
	if lower := path.Join(u.context, "dockerfile"); strings.EqualFold(lower, dockerfile) && slices.Contains(c.Files, lower) {
		dockerfile = lower
	}
	if !slices.Contains(c.Files, dockerfile) {
		c.refuse(u, "build", "%s does not exist, or git ignores it", relative(c.Dir, dockerfile))
		return
	}
	b.Dockerfile = relative(u.context, dockerfile)
	files := []string{b.Dockerfile}
	for _, name := range c.filesAt(u.context) {
		files = append(files, relative(u.context, name))
	}
	u.project = project.Inspect(project.ContextFS(os.DirFS(c.Root), u.context), files, nil, project.Options{
		Build:   ci.Build{Dockerfile: b.Dockerfile, Target: b.Target, Args: b.Args},
		Command: strings.Join(slices.Concat(u.Entrypoint, u.Command), " "),
	})
	for _, warning := range u.project.Warnings {
		c.warn(u, "%s", warning)
	}
}

func (c *converter) convertBuild(u *unit) {
	if u.Build == nil {
		c.wrapImage(u)
		return
	}
	b := &u.out.Build
	b.Context = relative(u.home, u.context)
	if b.Dockerfile == "Dockerfile" {
		b.Dockerfile = ""
	}
	if u.Build.DockerfileInline != "" {
		if len(c.addPasswords(u.Build.DockerfileInline, nil)) > 0 {
			c.refuse(u, "build.dockerfile_inline", "it holds a password; pass that in build.secrets")
		}
		u.addDockerfile(u.context, u.Build.DockerfileInline)
	}
	c.warnOfCopiedEnvFiles(u)
	if u.Image != "" {
		c.omit(u, "image", "the built image goes to the cluster's registry; build.push names others")
	}
	for _, name := range keys(u.Build.Args) {
		if u.Build.Args[name] == nil {
			c.omit(u, "build.args."+name, "it has no value here")
		} else if sensitive(name, b.Args[name]) || len(c.addPasswords(b.Args[name], nil)) > 0 {
			c.refuse(u, "build.args."+name, "it seems to be a password, which the image would disclose; pass it in build.secrets")
		}
	}
	c.checkLocalAddresses(u, b.Args)
	for _, ref := range u.Build.Secrets {
		id := ref.Source // the Dockerfile mounts it by this name
		if ref.Target != "" {
			id = path.Base(ref.Target)
		}
		b.Secrets = append(b.Secrets, id)
		c.result.Secrets[id] = "" // a build reads the tenant's secrets, which `up` does not set
	}
}

// warnOfCopiedEnvFiles names the variable files that reach the service only because Compose builds from ignored files too.
func (c *converter) warnOfCopiedEnvFiles(u *unit) {
	if u.project == nil {
		return
	}
	entries, _ := os.ReadDir(u.Build.Context) // the upload reports an unreadable directory
	for _, entry := range entries {
		name := path.Join(u.context, entry.Name())
		if entry.IsDir() || !envFileName.MatchString(entry.Name()) || slices.Contains(c.Files, name) {
			continue
		}
		loaded := slices.ContainsFunc(u.EnvFiles, func(f types.EnvFile) bool { return c.local(f.Path) == name })
		mounted := slices.ContainsFunc(u.Volumes, func(v types.ServiceVolumeConfig) bool { return within(name, c.local(v.Source)) })
		if !loaded && !mounted && u.project.WouldCopy(entry.Name()) {
			c.warn(u, "Compose's build copies %s, which is not uploaded; if the service reads it, add `env_file: %[1]s` "+
				"to the Compose file and run `slipway init --force`", relative(c.Dir, name))
		}
	}
}

const generatedDockerfile = ".slipway/Dockerfile"

func (u *unit) addDockerfile(context, text string) {
	u.out.Build.Context = relative(u.home, context)
	u.out.Build.Dockerfile = relative(context, path.Join(u.home, generatedDockerfile))
	u.extra = append(u.extra, File{Path: generatedDockerfile, Text: text})
}

// wrapImage writes the Dockerfile of a service that runs a published image, because a service file names a build.
func (c *converter) wrapImage(u *unit) {
	dockerfile := []string{"FROM " + u.Image}
	ignore := []string{"*"}
	context := u.home
	for _, mount := range u.copies {
		for !within(mount[0], context) {
			context = path.Dir(context)
		}
	}
	slices.SortStableFunc(u.copies, func(a, b [2]string) int { return strings.Compare(a[1], b[1]) }) // an inner mount hides the outer's files
	for _, mount := range u.copies {
		from := relative(context, mount[0])
		dockerfile = append(dockerfile, fmt.Sprintf("COPY [%q, %q]", from, mount[1]))
		if from == "." {
			from = "*"
		}
		ignore = append(ignore, "!"+from)
		for _, volume := range u.out.Deploy.Volumes {
			if _, dir, _ := strings.Cut(volume, ":"); within(mount[1], dir) {
				c.warn(u, "%s is on the volume at %s, so only the first deployment sets it", mount[1], dir)
			}
		}
	}
	u.addDockerfile(context, strings.Join(dockerfile, "\n")+"\n")
	if len(u.copies) > 0 {
		u.extra = append(u.extra, File{Path: generatedDockerfile + ".dockerignore", Text: strings.Join(ignore, "\n") + "\n**/.slipway\n"})
	}
	_, tag, _ := strings.Cut(path.Base(u.Image), ":")
	if u.known.data != "" && !strings.ContainsAny(tag, "0123456789") {
		c.warn(u, "%s has no version, so a later build can get one that cannot read the data; name one in %s",
			u.Image, path.Join(relative(c.Dir, u.home), generatedDockerfile))
	}
}
