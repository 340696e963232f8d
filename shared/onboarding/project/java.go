package project

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"regexp"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
)

var javaLanguage = language{
	name: "Java", manifests: "pom.xml build.gradle build.gradle.kts settings.gradle settings.gradle.kts", programs: "java", detect: javaRecipe,
}

const javaTemplate = `
FROM {{.Toolchain}} AS build
{{with .TargetJDK}}COPY --from=eclipse-temurin:{{.}}-jdk /opt/java/openjdk /usr/lib/jvm/target{{end}}
WORKDIR /app
{{args}}
{{.Dependencies}}
{{install "" ""}}
{{with .Wrapper}}RUN {{.}}{{end}}
{{assets}}
{{run .Build}}
{{if .Jars}}
# A build also leaves archives of sources, tests and classes without their dependencies.
RUN set -- && for file in {{.Jars}}/*.[jw]ar; do \
      case $file in */original-*|*-plain.?ar) continue;; *-all.jar|*-with-dependencies.jar) set -- "$file"; break;; esac; \
      (cd "$(mktemp -d)" && jar xf "/app/$file" META-INF/MANIFEST.MF && grep -qs ^Main-Class META-INF/MANIFEST.MF) && set -- "$@" "$file"; \
    done; \
    [ $# = 1 ] || { echo "found $# executable archives in {{.Jars}}: $*; write 'web: java -jar FILE' in a Procfile"; exit 1; }; \
    mv "$1" /tmp/app.jar && rm -rf {{.Jars}}/*.[jw]ar {{.Jars}}/*.original && mv /tmp/app.jar {{.Jars}}/app.jar
{{else if .Distribution}}
RUN rm -f {{.Distribution}}/*/bin/*.bat && ln -s /app/{{.Distribution}}/*/bin/* start-service
{{end}}
{{clean "node_modules .gradle gradle.properties .mvn settings.xml"}}
FROM eclipse-temurin:{{.Version}}-jre
{{home .User}}
COPY --from=build --chown={{.User}} /app /app
ENV HOME=/tmp JAVA_TOOL_OPTIONS=-XX:MaxRAMPercentage=70
{{start .User}}
`

var (
	javaRelease = regexp.MustCompile(`(?:<(?:java\.version|(?:maven\.compiler\.)?(?:release|source|target))>|JavaLanguageVersion\.of\(|` +
		`jvmToolchain\(|VERSION_|Compatibility\s*=\s*["']?|java\.runtime\.version\s*=\s*)(?:1[._])?(\d+)`)
	javaExecutable = lazyregexp.New(`(?m)spring-boot-maven-plugin|quarkus-maven-plugin|[mM]ain-?Class|` +
		`["'](?:org\.springframework\.boot|io\.quarkus)["']|plugins\.spring\.?[bB]oot`)
	javaInactive  = regexp.MustCompile(`(?s:<!--.*?-->|<pluginManagement>.*?</pluginManagement>)|(?m:^.*apply[ (]false.*$|^\s*//.*$)`)
	springBoot    = regexp.MustCompile(`spring-boot|springframework\.boot|spring\.?[bB]oot`)
	gradleApp     = regexp.MustCompile(`(?m)^\s*application\b|["'.]application["']`)
	gradleRelease = regexp.MustCompile(`gradle-(\d+)\.(\d+)`)
	javaToolchain = regexp.MustCompile(`JavaLanguageVersion|jvmToolchain`)
	javaReadsPort = regexp.MustCompile(`"PORT"|\$\{\??PORT\b`)
	javaPort      = regexp.MustCompile(`(?:InetSocketAddress\((?:"[^"]*",\s*)?|\b(?:port|start|listen|Server)\(|\bport\s*=\s*)(\d{2,5})\b`)
)

func javaRecipe(s source) (*Recipe, error) {
	maven := s.has("pom.xml")
	if maven && s.match("*.gradle *.gradle.kts") != "" {
		if !strings.Contains(s.web, "target/") && !strings.Contains(s.web, "build/") {
			return nil, ambiguous("the build tool", []candidate{
				{"Maven", procfileLine("java -jar target/NAME.jar")}, {"Gradle", procfileLine("java -jar build/libs/NAME.jar")},
			})
		}
		maven = strings.Contains(s.web, "target/")
	}
	if mentions(s.web, "mvn", "mvnw", "gradle", "gradlew") {
		return nil, errors.New("the image has no build tool for the web command; " + procfileLine("java -jar FILE"))
	}
	module, script, err := javaModule(s, maven)
	if err != nil && s.web == "" {
		return nil, err
	}
	version := javaVersion(s.read("system.properties") + script + s.read(s.first("pom.xml", "build.gradle", "build.gradle.kts")))
	r := newRecipe(s, javaTemplate, "target", "build", ".gradle")
	r.inHome = module != "."
	r.values["Version"] = version
	out := path.Join(module, "target")
	jars := out
	distribution := !maven && gradleApp.MatchString(script) && !springBoot.MatchString(script)
	if maven {
		r.Toolchain = mavenImage(version)
		r.values["Build"] = mavenDependencies.build("mvn --batch-mode -DskipTests package")
		r.values["Dependencies"] = mavenDependencies.instructions(s)
		r.note("Java %s, built with Maven", version)
	} else {
		out = path.Join(module, "build")
		jars = out + "/libs"
		r.gradle(s, version, distribution)
	}
	r.port = defaultPort
	switch {
	case s.web != "":
	case strings.Contains(script, "io.quarkus"):
		r.command = "java -Dquarkus.http.port=$PORT -jar " + out + "/quarkus-app/quarkus-run.jar"
	case springBoot.MatchString(script):
		r.values["Jars"] = jars
		r.command = "java -Dserver.port=$PORT -jar " + jars + "/app.jar"
	case distribution:
		r.values["Distribution"] = out + "/install"
		r.command = "./start-service"
	default:
		r.values["Jars"] = jars
		r.command = "java -jar " + jars + "/app.jar"
	}
	if !strings.Contains(r.command, "PORT") {
		r.port = r.sourcePort(s.sub(module).text(".java", ".kt", ".properties", ".conf"), javaReadsPort, javaPort, defaultPort)
	}
	return r, nil
}

func mavenImage(version string) string { return "maven:3-eclipse-temurin-" + version }

// prepareWrapper undoes what a checkout on Windows does to the script.
const prepareWrapper = `sed -i 's/\r$//' gradlew && chmod +x gradlew`

// gradleSetUp says how Gradle runs.
type gradleSetUp struct {
	image, jdk, program string
	wrapper             bool
}

// chooseGradle picks the JDK that is nearest to the project's, among those on which its Gradle runs.
func chooseGradle(s source, version string) gradleSetUp {
	jdk, _ := strconv.Atoi(version) // digits
	major := 8
	minor := 14
	if jdk >= 25 {
		major = 9
	}
	m := gradleRelease.FindStringSubmatch(s.read("gradle/wrapper/gradle-wrapper.properties"))
	if m != nil {
		major, _ = strconv.Atoi(m[1])
		minor, _ = strconv.Atoi(m[2])
	}
	before := func(a, b int) bool { return cmp.Or(cmp.Compare(major, a), cmp.Compare(minor, b)) < 0 }
	switch {
	case before(5, 0):
		jdk = 8
	case before(7, 3):
		jdk = min(jdk, 11)
	case before(8, 5):
		jdk = min(jdk, 17)
	case before(9, 1):
		jdk = min(jdk, 21)
	}
	if major >= 9 {
		jdk = max(jdk, 17)
	}
	g := gradleSetUp{image: fmt.Sprintf("gradle:%d-jdk%d", major, jdk), jdk: strconv.Itoa(jdk), program: "gradle"}
	if s.has("gradlew") && s.has("gradle/wrapper/gradle-wrapper.jar") {
		g.image = "eclipse-temurin:" + g.jdk + "-jdk"
		g.program = "./gradlew"
		g.wrapper = true
	}
	return g
}

func (r *Recipe) gradle(s source, version string, distribution bool) {
	g := chooseGradle(s, version)
	r.Toolchain = g.image
	if g.wrapper {
		r.values["Wrapper"] = prepareWrapper
	}
	if g.jdk != version { // Gradle finds it there if the project asks for it as a toolchain
		r.values["TargetJDK"] = version
		r.note("Gradle runs on Java %s, because its version does not support %s", g.jdk, version)
	}
	tasks := "assemble"
	if distribution {
		tasks += " installDist"
	}
	dependencies := gradleDependencies(g.program, g.wrapper)
	r.values["Dependencies"] = dependencies.instructions(s)
	r.values["Build"] = dependencies.build(g.program + " --no-daemon --gradle-user-home /cache " + tasks)
	r.note("Java %s, built with `%s %s`", version, g.program, tasks)
}

// javaModule returns the directory and the build script of the only module that builds a program.
func javaModule(s source, maven bool) (module, script string, err error) {
	names := []string{"build.gradle", "build.gradle.kts"}
	jar := "build/libs/NAME.jar"
	if maven {
		names = []string{"pom.xml"}
		jar = "target/NAME.jar"
	}
	var candidates []candidate
	for _, dir := range append([]string{"."}, s.dirsWith(names...)...) {
		sub := s.sub(dir)
		text := javaInactive.ReplaceAllString(sub.read(sub.first(names...)), "")
		if sub.hasDir("src") && s.inHome(dir) && javaExecutable.MatchString(text) {
			module = dir
			script = text
			candidates = append(candidates, candidate{path.Join(dir, sub.first(names...)), procfileLine("java -jar " + path.Join(dir, jar))})
		}
	}
	switch len(candidates) {
	case 0:
		return ".", "", noService("the Java build names no main class, and has no Spring Boot or Quarkus plugin; " + procfileLine("COMMAND"))
	case 1:
		return module, script, nil
	}
	return ".", script, ambiguous("the module", candidates)
}

// javaVersion returns the oldest release with long-term support that compiles the project.
func javaVersion(scripts string) string {
	wanted, err := strconv.Atoi(submatch(javaRelease, scripts))
	if err != nil {
		return "21"
	}
	for _, release := range []int{8, 11, 17, 21, 25} {
		if release >= wanted {
			return strconv.Itoa(release)
		}
	}
	return strconv.Itoa(wanted)
}
