package project

import (
	"path"
	"regexp"
	"slices"
	"strings"
)

var xmlComment = regexp.MustCompile(`(?s)<!--.*?-->`)

var phpTestFile = regexp.MustCompile(`(^|/)[tT]ests?/.*(Test|Cest)\.php$`)

var phpUnitFile = regexp.MustCompile(`\wTest\.php$`)

// extensionInstaller is the script that the recipe copies from its image.
const extensionInstaller = "https://github.com/mlocati/docker-php-extension-installer/releases/latest/download/install-php-extensions"

func phpStarter(s source) *Starter {
	var manifest struct {
		composerPackage
		Dev     map[string]string `json:"require-dev"`
		Scripts map[string]any
	}
	var lock struct {
		Packages []composerPackage
		Dev      []composerPackage `json:"packages-dev"`
	}
	_ = s.decode("composer.json", &manifest) // Composer reports an invalid file
	_ = s.decode("composer.lock", &lock)
	packages := slices.Concat([]composerPackage{manifest.composerPackage, {Require: manifest.Dev}}, lock.Packages, lock.Dev)
	t := &Starter{Manifest: s.first("composer.lock"), Image: phpImage(phpVersion(packages)), output: "vendor"}
	t.Env = []string{`COMPOSER_ALLOW_SUPERUSER: "1"`, `COMPOSER_NO_INTERACTION: "1"`}
	t.cache("COMPOSER_CACHE_DIR", StarterCache{Name: "composer"})
	t.run("if ! command -v composer; then",
		"  apt-get update", "  apt-get install -y --no-install-recommends git unzip",
		"  curl -fsSLo /tmp/install-php-extensions "+extensionInstaller,
		strings.TrimRight("  sh /tmp/install-php-extensions @composer "+phpExtensions(s, packages), " "),
		"  echo 'memory_limit = -1' >/usr/local/etc/php/conf.d/tests.ini",
		"fi")
	needsKey := s.has("artisan") && s.has(".env.example") && !s.has(".env")
	if needsKey {
		t.run("cp .env.example .env")
	}
	t.run("composer install")
	if needsKey {
		t.run("php artisan key:generate --force")
	}
	t.assets(s)

	t.HasTests = len(s.testFiles(phpTestFile, nil)) > 0
	nested := s.match("*/phpunit.xml */phpunit.xml.dist */phpunit.dist.xml")
	if !plainPath.MatchString(nested) || s.has(path.Dir(nested)+"/composer.json") {
		nested = ""
	}
	if nested != "" || s.match("phpunit*.xml*") != "" { // the configuration can name any directory
		t.HasTests = t.HasTests || len(s.testFiles(phpUnitFile, nil)) > 0
	}
	switch {
	case manifest.Dev["pestphp/pest"] != "":
		t.Test = "vendor/bin/pest"
	case s.has("codeception.yml"):
		t.Test = "vendor/bin/codecept run"
	case s.has("bin/phpunit"):
		t.Test = "php bin/phpunit"
	case s.match("phpunit.xml phpunit.xml.dist phpunit.dist.xml") != "":
		t.Test = "vendor/bin/phpunit"
	case manifest.Scripts["test"] != nil:
		t.Test = "composer test"
		t.HasTests = true
	case nested != "":
		t.Test = "cd " + path.Dir(nested) + " && ../vendor/bin/phpunit"
	default:
		t.Test = "vendor/bin/phpunit tests"
	}
	usesDatabase := s.first("artisan", "config/packages/doctrine.yaml") != ""
	if usesDatabase && !strings.Contains(xmlComment.ReplaceAllString(s.read(s.match("phpunit*.xml*")), ""), "sqlite") {
		t.note("if the tests need a database, add it to the step's `services`, with `ports` to reach it on localhost, and its migrations to `run`")
	}
	return t
}
