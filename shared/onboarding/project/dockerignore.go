package project

import (
	"path"
	"regexp"
	"slices"
	"strings"
)

// ignored is the start of every generated .dockerignore.
const ignored = ".git\n.slipway\nDockerfile\n.dockerignore\n**/.env*\n"

// envFrameworks compile the values of envAtBuild into their output.
var (
	envFrameworks = []string{"next", "nuxt", "vite", "astro", "gatsby", "parcel", "react-scripts", "@vue/cli-service"}
	envAtBuild    = []string{".env", ".env.local", ".env.production", ".env.production.local"}
)

// envSample matches the .env files that a deployed program rarely reads.
var envSample = regexp.MustCompile(`^\.envrc$|[.-](example|sample|template|dist|test|development)$`)

// admitEnvFiles lets the tracked .env files that a framework's build reads past the .dockerignore.
func (r *Recipe) admitEnvFiles(s source, pkg packageJSON) {
	if pkg.buildScript() == "" || !slices.ContainsFunc(envFrameworks, pkg.needs) {
		return
	}
	for _, name := range envAtBuild {
		if s.has(name) && slices.Contains(s.tracked, name) {
			r.Dockerignore += "!" + name + "\n"
		}
	}
}

// noteEnvFiles says what the .dockerignore does with each .env file.
func (r *Recipe) noteEnvFiles(s source) {
	for _, name := range s.files {
		switch base := path.Base(name); {
		case !strings.HasPrefix(base, ".env"):
		case envSample.MatchString(base):
			r.noteEnvSample(s, name)
		case strings.Contains(r.Dockerignore, "\n!"+name+"\n"):
			r.IgnoreNotes = append(r.IgnoreNotes, name+" is in the image, because git tracks it and the framework's build reads it")
		default:
			r.IgnoreNotes = append(r.IgnoreNotes, name+" is kept out of the image; put its values into deploy.env and deploy.secrets")
		}
	}
}

// noteEnvSample names the file that may load a sample, if there is one.
func (r *Recipe) noteEnvSample(s source, sample string) {
	const maxFiles = 500
	base := path.Base(sample)
	files := append([]string{"package.json", "Procfile"}, s.sources(strings.Fields(".js .mjs .cjs .ts .py .rb .php .go .rs .java .kt .sh")...)...)
	for _, name := range files[:min(len(files), maxFiles)] {
		text := s.read(name)
		byDefault := base == ".env.example" && strings.Contains(text, "dotenv-safe")
		if byDefault || strings.Contains(text, base) {
			r.IgnoreNotes = append(r.IgnoreNotes, sample+" is kept out of the image, but "+name+" refers to it; if the service loads it, add the line !"+sample)
			return
		}
	}
}

// registryFiles returns the package managers' settings, which can hold tokens. Only installing
// needs them, unless Yarn also starts the service.
func registryFiles(s source, keepYarn bool) string {
	found := []string{".npmrc"} // always, because the Dockerfile outlives this list of files
	for _, name := range s.files {
		base := path.Base(name)
		settings := base == ".npmrc" || !keepYarn && (base == ".yarnrc" || base == ".yarnrc.yml")
		if settings && name != found[0] && plainPath.MatchString(name) && name[0] != '-' {
			found = append(found, name)
		}
	}
	return strings.Join(found, " ")
}

// WouldCopy reports whether the build would copy a file at the top of its context, if it received that file.
func (p *Project) WouldCopy(name string) bool {
	excluded := false
	for line := range strings.Lines(p.source.read(p.source.first(p.Dockerfile+".dockerignore", ".dockerignore"))) {
		pattern, exception := strings.CutPrefix(strings.TrimSpace(line), "!")
		pattern = strings.TrimPrefix(path.Join("/", pattern), "/**/")
		matches, _ := path.Match(strings.TrimPrefix(pattern, "/"), name) // the build reports an invalid pattern
		if matches {
			excluded = !exception
		}
	}
	return !excluded && p.BuildsFrom(name)
}
