package project

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/moby/patternmatcher"
	"github.com/moby/patternmatcher/ignorefile"
)

// Maven, Gradle and Cargo build with a cache mount, which stays on its host. An earlier layer therefore downloads
// their dependencies from the manifests alone. A new host gets that layer from the layer cache, and fills its mount from it.

// dependencyLayer describes that layer for one tool.
type dependencyLayer struct {
	manifests *regexp.Regexp
	// download runs among the manifests, and fills /downloads.
	download string
	mount    string
}

// maxManifestDirs bounds the COPY instructions, because an image has at most 127 layers.
const maxManifestDirs = 40

var (
	mavenDependencies = dependencyLayer{
		manifests: regexp.MustCompile(`(^|/)pom\.xml$|^\.mvn/(maven\.config|jvm\.config|extensions\.xml)$`),
		download: "mvn --batch-mode --fail-never -Dmaven.repo.local=/downloads/repository dependency:go-offline; \\\n" +
			"    find /downloads '(' -name '*.lastUpdated' -o -name resolver-status.properties ')' -delete",
		mount: "/root/.m2",
	}
	// Cargo refuses a manifest whose targets are missing.
	cargoDependencies = dependencyLayer{
		manifests: regexp.MustCompile(`(^|/)Cargo\.toml$|^Cargo\.lock$|^\.cargo/config\.toml$`),
		download: `for file in $(find . -name Cargo.toml); do mkdir -p "${file%/*}/src" && touch "${file%/*}/src/lib.rs" && \` + "\n" +
			`      awk '/^\[/ { target = /^\[\[(bin|bench|example|test)\]\]/ } !target && !/^default-run/' "$file" >/tmp/manifest && \` + "\n" +
			`      mv /tmp/manifest "$file"; done && \` + "\n" +
			"    cargo fetch && mv /usr/local/cargo/registry /downloads",
		mount: "/usr/local/cargo/registry",
	}
	gradleManifests = regexp.MustCompile(`\.gradle(\.kts)?$|(^|/)gradle\.(properties|lockfile)$|^gradlew$|^gradle/|^(buildSrc|build-logic)/(.*/)?src/`)
	mayHoldLogin    = regexp.MustCompile(`(?i)pass|token|secret|key|://[^/\s]*@`)
)

func gradleDependencies(program string, wrapper bool) dependencyLayer {
	download := `echo 'allprojects { p -> p.tasks.register("downloadAll") { doLast { p.configurations.findAll { it.canBeResolved }.each { \` + "\n" +
		`      it.incoming.artifactView { it.lenient(true) }.files.files } } } }' >/tmp/download.gradle && \` + "\n    " +
		program + " --no-daemon --continue --gradle-user-home /downloads -Dorg.gradle.configuration-cache=false -I /tmp/download.gradle downloadAll"
	if wrapper {
		download = prepareWrapper + " && \\\n    " + download
	}
	return dependencyLayer{manifests: gradleManifests, download: download, mount: "/cache"}
}

// instructions returns the layer, or "" for a project with too many modules.
func (d dependencyLayer) instructions(s source) string {
	var dirs []string
	files := map[string][]string{}
	for _, name := range s.files {
		if !d.needs(s, name) {
			continue
		}
		dir := path.Dir(name)
		if !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
		files[dir] = append(files[dir], name)
	}
	if len(dirs) == 0 || len(dirs) > maxManifestDirs {
		return ""
	}
	var text lines
	text.add("# New hosts get the dependencies from this layer. The build downloads whatever it lacks.")
	for _, dir := range dirs {
		text.add("COPY %s %s/", strings.Join(files[dir], " "), path.Join("/manifests", dir))
	}
	return text.String() + "\n" + s.run("cd /manifests && "+d.download+" || echo 'warning: not all dependencies are in this layer'")
}

// needs leaves out settings that may hold a login, because every member can pull the layer cache.
func (d dependencyLayer) needs(s source, name string) bool {
	if !d.manifests.MatchString(name) || !plainPath.MatchString(name) || buildOutput.MatchString(name) {
		return false
	}
	// The build reports an invalid pattern.
	patterns, _ := ignorefile.ReadAll(strings.NewReader(s.read(s.first("Dockerfile.dockerignore", ".dockerignore"))))
	excluded, _ := patternmatcher.MatchesOrParentMatches(name, patterns)
	if excluded {
		return false
	}
	isSetting := strings.Contains(path.Base(name), "config") || path.Base(name) == "gradle.properties"
	return !isSetting || !mayHoldLogin.MatchString(s.read(name))
}

var buildOutput = regexp.MustCompile(`(^|/)(target|build|vendor|node_modules|\.gradle|resources)/`)

// build returns a command with its cache mount.
func (d dependencyLayer) build(command string) string {
	return fmt.Sprintf("--mount=type=cache,target=%[1]s,sharing=locked "+
		`if [ -d /downloads ] && [ -z "$(ls -A %[1]s)" ]; then cp -a /downloads/. %[1]s; fi && \`+"\n    %[2]s", d.mount, command)
}
