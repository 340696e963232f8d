package actions

import (
	_ "embed"
	"path"
	"slices"
	"strings"
	"sync"
	"unicode"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
)

// This file finds the steps that need something which the default runner image lacks.

//go:embed imageprograms.txt
var imageProgramsText string

//go:embed imagepackages.txt
var imagePackagesText string

// The contents of the default image. Its programs include the commands that are built into Bash.
var (
	imagePrograms = sync.OnceValue(func() map[string]bool { return nameSet(imageProgramsText) })
	imagePackages = sync.OnceValue(func() map[string]bool { return nameSet(imagePackagesText) })
)

func nameSet(text string) map[string]bool {
	all := map[string]bool{}
	for line := range strings.Lines(text) {
		names, _, _ := strings.Cut(line, "#")
		for name := range strings.FieldsSeq(names) {
			all[name] = true
		}
	}
	return all
}

const builtRunnerHint = "run `" + BuildRunner + "`"

// BuiltPrograms lists what the image of BuildRunner adds to the default one.
var BuiltPrograms = strings.Fields(`yarn pnpm cmake ctest cpack ninja nc netcat dig nslookup ip ss netstat ifconfig ping locale-gen
	shellcheck rsync sqlite3 bison flex lz4 pigz parallel tree column bc gawk xxd`)

// hostedProgramsText has programs of GitHub's machines, which workflows therefore use without installing them.
// A step installs one if it names the program, or one of the words after the colon.
const hostedProgramsText = `
go gofmt: go golang
java javac jar keytool gradlew mvnw: java jdk openjdk jre graalvm scala coursier maven sdk
mvn: maven
cargo rustc rustup rustfmt rustdoc: rust rustup cargo toolchain
ruby gem bundle rake: ruby rvm rbenv bundler
php composer phpunit pecl: php
ghc ghcup cabal stack: haskell ghcup
clang clang++ clang-format clang-tidy lld lldb: clang llvm cpp requirements
cmake ctest cpack ninja: cmake cpp requirements
gfortran: fortran
kotlin kotlinc: kotlin
pwsh: powershell
yarn: corepack volta
bazel bazelisk: bazel bazelisk
ansible ansible-playbook ansible-galaxy yamllint: ansible molecule requirements
aws sam: awscli cli requirements
az: cli
gcloud gsutil: gcloud cloud
gh: cli
kubectl: kind minikube k3s k3d kubernetes gcloud
psql pg_isready pg_dump pg_restore createdb createuser pg_ctl pg_ctlcluster: postgres postgresql
mysql mysqladmin mysqldump mysqld: mysql mariadb
google-chrome chromedriver chromium chromium-browser: chrome chromium
xvfb-run Xvfb: xvfb playwright
nc netcat: netcat
dig nslookup: dnsutils
ip ss: iproute
netstat ifconfig: net
7z 7za: p7zip 7zip
locale-gen: locales
rpm rpmbuild: rpm
conda: miniconda miniforge
ant gradle dotnet swift julia lerna vcpkg helm kind kustomize minikube packer pulumi podman buildah skopeo firefox geckodriver:
shellcheck rsync sqlite3 bison flex swig brotli lz4 pigz parallel patchelf tree telnet ping sshpass upx fakeroot nginx snap:`

var hostedPrograms = sync.OnceValue(func() map[string][]string {
	all := map[string][]string{}
	for line := range strings.Lines(hostedProgramsText) {
		programs, providers, _ := strings.Cut(line, ":")
		for program := range strings.FieldsSeq(programs) {
			all[program] = append(strings.Fields(providers), program)
		}
	}
	return all
})

// actionPrograms has the programs that actions run and do not install.
var actionPrograms = map[string]string{
	"golangci/golangci-lint-action": "go", "actions-rs/cargo": "cargo", "actions-rs/clippy-check": "cargo", "azure/login": "az",
	"redhat-actions/buildah-build": "buildah",
}

// setUp is what the steps of a job may have installed so far.
type setUp struct {
	// named has the words of the actions and commands that install something.
	named map[string]bool
	// some means that a step may have installed programs under other names, and anything that those can be toolchains too.
	some, anything bool
	packageLists   bool
	warned         map[string]bool
}

func (u *setUp) add(text string) {
	u.some = true
	separates := func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) }
	for word := range strings.FieldsFuncSeq(strings.ToLower(text), separates) {
		u.named[word] = true
		u.named[strings.TrimRight(word, "0123456789")] = true
	}
}

func (u *setUp) names(words ...string) bool {
	return u.anything || slices.ContainsFunc(words, func(word string) bool { return u.named[word] })
}

var (
	// installsAnything matches an action or a command whose effect the workflow does not show.
	installsAnything = lazyregexp.New(`^uses (\$|\.)/|^uses .*(mise|asdf|nix|devbox|conda|mamba|pixi|aqua|hermit|flox|/setup@)|` +
		`^((ba)?sh |source |\. |make |\S*/)\S*(install|setup|bootstrap|deps|dependencies|prepare)|^apt(-get)? .*(install.* \$|install( -\S+)*$|build-dep)`)
	installsNothing = lazyregexp.New(`^(actions/(checkout|cache|upload-artifact)|swatinem/rust-cache|aws-actions/(configure-aws-credentials|amazon-ecr-login))$`)
	installs        = lazyregexp.New(`^(curl|wget|tar|unzip|ln|mv|cp|install|dpkg|corepack|which|type|hash|command|source|eval|alias|\.) |` +
		` (install|i|add|sync|link|venv)( |$)|^virtualenv `)
	runsScript     = lazyregexp.New(`^(\S*[/$]|(bash|sh|make|python3?|node|npm|npx|yarn|cpan)\b)`)
	updatesLists   = lazyregexp.New(`^apt(-get)? .*(\bupdate\b|-U\b)|^(add-apt|apt-add)-repository |^(\S*/|(ba)?sh\b)|--with-deps|install-deps`)
	aptInstall     = lazyregexp.New(`^apt(-get)? (.* )?install `)
	aptConfirms    = lazyregexp.New(`(?i) -\w*(y|qq)| --(assume-)?yes|assume-yes`)
	needsKVM       = lazyregexp.New(`^vmactions/|firecracker|android-emulator-runner`)
	pipInstall     = lazyregexp.New(`^(python3? -m )?pip3? install `)
	pipElsewhere   = lazyregexp.New(`(?i)break.system.packages|--target|--prefix`)
	versionSuffix  = lazyregexp.New(`-\d+$`)
	startsDatabase = lazyregexp.New(`^(service |/etc/init\.d/)(mysql|postgresql)\b`)
	systemctl      = lazyregexp.New(`^systemctl `)
)

func systemService(s *advisedStep) obstacle {
	c, found := s.find(systemctl)
	if !found {
		return obstacle{}
	}
	return obstacle{message: "systemctl fails, because no systemd runs in a job", hint: "use services", uncertain: c.guarded}
}

// hostKernel finds the steps that need a virtual machine of their own, as a job on GitHub has.
func hostKernel(s *advisedStep) obstacle {
	switch {
	case needsKVM.MatchString(s.action):
		return obstacle{message: s.action + " needs /dev/kvm, which a job does not get", hint: leaveOutHint}
	case s.action == "docker/setup-qemu-action":
		return obstacle{message: "a job cannot register emulators in its host's kernel", hint: "install QEMU on the hosts, and remove the step"}
	}
	return obstacle{}
}

// adviseOnImage checks what a step runs, and then records what it installs.
func (c *compiler) adviseOnImage(s *advisedStep) {
	u := &s.setUp
	c.needProgram(s, actionPrograms[s.action], false)
	c.needProgram(s, s.shell, false)
	if s.action == "actions/setup-node" && s.with["cache"] == "yarn" {
		c.needProgram(s, "yarn", false)
	}
	if s.uses != "" && actionPrograms[s.action] == "" && !installsNothing.MatchString(s.repository) {
		u.addAction(s)
	}
	u.some = u.some || strings.Contains(s.script, "PATH") || s.variable("path") != ""
	u.named["venv"] = u.named["venv"] || pipElsewhere.MatchString(s.script) || s.variable("pip_break_system_packages") != ""
	for _, run := range s.commands {
		text := run.String()
		u.packageLists = u.packageLists || updatesLists.MatchString(text)
		c.checkCommand(s, run)
		u.anything = u.anything || installsAnything.MatchString(text)
		u.some = u.some || runsScript.MatchString(text)
		if run.words[0] == "corepack" {
			u.add(text)
		} else if installs.MatchString(text) {
			u.add(strings.Join(run.words[1:], " "))
		}
	}
}

func (u *setUp) addAction(s *advisedStep) {
	u.add(s.action)
	u.anything = u.anything || installsAnything.MatchString("uses "+s.uses)
	u.packageLists = u.packageLists || u.names("apt", "php")
	u.named["venv"] = u.named["venv"] || strings.Contains(s.action, "python") || s.with["python-version"] != ""
	if strings.HasPrefix(s.action, "actions/") {
		return // an input such as cache: maven installs nothing
	}
	for name, value := range s.with {
		u.add(name + " " + value)
	}
}

func (c *compiler) checkCommand(s *advisedStep, run command) {
	u := &s.setUp
	text := run.String()
	o := obstacle{hint: builtRunnerHint, uncertain: run.guarded, ofImage: true, removedByBuild: true}
	switch {
	case downloadsPackages(run) && !u.packageLists && !u.anything:
		o.message = "the default runner image has no package lists"
		o.hint += ", or run apt-get update first"
	case downloadsPackages(run) && !aptConfirms.MatchString(text):
		o.message = "in the default runner image, apt aborts at its prompt if a package has missing dependencies"
		o.hint += ", or add -y"
		o.uncertain = true
	case run.sudo && slices.Contains([]string{"node", "npm", "npx", "corepack"}, run.words[0]) && !u.names("nodejs"):
		o.message = "in the default runner image, sudo does not find " + run.words[0]
		o.hint += ", or remove sudo"
	case pipInstall.MatchString(text) && s.defaultImage && !s.olderImage && !u.names("venv", "activate"):
		o.message = "pip refuses to change the Python of the default runner image"
		o.hint += ", or use actions/setup-python first"
	case startsDatabase.MatchString(text) && !u.names("mysql", "mariadb", "postgresql"):
		o.message = c.imageName(s) + " has no database server"
		o.hint = "use services"
		o.removedByBuild = false
	default:
		c.needProgram(s, run.words[0], run.guarded)
		return
	}
	c.reportOnImage(s, o)
}

// downloadsPackages reports whether a command asks apt for a package that the image lacks.
func downloadsPackages(run command) bool {
	missing := func(word string) bool {
		return !strings.HasPrefix(word, "-") && !strings.HasSuffix(word, ".deb") && !imagePackages()[word]
	}
	return aptInstall.MatchString(run.String()) && slices.ContainsFunc(run.words[slices.Index(run.words, "install")+1:], missing)
}

// needProgram checks a program that a step runs, if it is not empty.
func (c *compiler) needProgram(s *advisedStep, program string, guarded bool) {
	name := program
	if slices.Contains([]string{"gradlew", "mvnw"}, path.Base(program)) {
		name = path.Base(program)
	}
	if name == "" || name == "slipway" || strings.ContainsAny(name, `/\`+computedText) || imagePrograms()[name] {
		return
	}
	o := obstacle{message: c.imageName(s) + " lacks the program for " + brief(program), hint: "install it in an earlier step", uncertain: guarded}
	o.ofImage = true
	if slices.Contains(BuiltPrograms, name) {
		o.hint = builtRunnerHint + ", or " + o.hint
		o.removedByBuild = true
	}
	providers := hostedPrograms()[versionSuffix.ReplaceAllString(name, "")]
	switch {
	case providers != nil && !s.setUp.names(providers...):
		c.reportOnImage(s, o)
	case providers == nil && !s.setUp.some:
		c.record(s, o) // runs get no warning, because GitHub's machines may lack the program too
	}
}

// reportOnImage records an obstacle, and warns of it once in a job.
func (c *compiler) reportOnImage(s *advisedStep, o obstacle) {
	c.record(s, o)
	if s.defaultImage || (s.builtImage && o.appliesTo(builtImage)) {
		c.warnOnce(s, CodeImage, o)
	}
}

// imageName names the image that a step's obstacles are about.
func (c *compiler) imageName(s *advisedStep) string {
	built := s.builtImage || c.runners.imageFor(nil) == builtImage
	if built && !s.defaultImage {
		return "the built runner image"
	}
	return "the default runner image"
}
