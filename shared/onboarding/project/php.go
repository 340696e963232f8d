package project

import (
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
)

var phpLanguage = language{
	name: "PHP", manifests: "composer.json", hints: "index.php public/index.php *.php public/*.php", detect: phpRecipe,
	programs: "php heroku-php-apache2 heroku-php-nginx apache2-foreground",
}

const phpTemplate = `
FROM {{.Toolchain}} AS base
{{with .Extensions}}
COPY --from=mlocati/php-extension-installer:2 /usr/bin/install-php-extensions /usr/local/bin/
RUN install-php-extensions {{.}}
{{end}}
RUN cp /usr/local/etc/php/php.ini-production /usr/local/etc/php/php.ini && a2enmod rewrite headers && \
    echo 'variables_order = EGPCS' >>/usr/local/etc/php/php.ini && \
    echo 'Listen ${PORT}' >/etc/apache2/ports.conf && \
    printf '%s\n' >/etc/apache2/sites-available/000-default.conf \
    'ServerName localhost' 'DocumentRoot {{.Root}}' 'SetEnvIf X-Forwarded-Proto ^https$ HTTPS=on' \
    'RedirectMatch 404 /\.(?!well-known/)' \
{{if eq .Root "/app"}}
    'RedirectMatch 404 ^/(vendor/(composer/|.*\.php)|composer\.|Dockerfile|Procfile|id_rsa|id_ed25519)' \
    'RedirectMatch 404 (compose[^/]*\.ya?ml|\.(sql|sqlite|db|key|pem|ini))$' \
{{end}}
    '<Directory {{.Root}}>' 'Require all granted' 'AllowOverride All' 'Options FollowSymLinks' \
    {{if .Router}}'FallbackResource /index.php' {{end}}'</Directory>'
{{home "www-data:www-data"}}
{{with .Env}}ENV {{.}}{{end}}
FROM base AS build
{{args}}
{{if .Composer}}
RUN command -v unzip || { apt-get update && apt-get install -y --no-install-recommends git unzip; }
COPY --from=composer:2 /usr/bin/composer /usr/bin/composer
ENV COMPOSER_ALLOW_SUPERUSER=1 COMPOSER_NO_INTERACTION=1
{{install .Files "composer install --no-dev --no-scripts --no-autoloader"}}
{{with .Prepare}}RUN {{.}}{{end}}
{{run "composer install --no-dev"}}
{{else}}
{{install "" ""}}
{{end}}
{{assets}}
{{range .Console}}
{{run (print "php bin/console " .)}}
{{end}}
FROM build AS app
{{clean "node_modules auth.json"}}{{if .Composer}} vendor{{end}}
FROM base
{{if .Composer}}COPY --from=build /app/vendor vendor{{end}}
COPY --from=app --chown=www-data:www-data /app /app
{{start "www-data"}}
`

// phpBuiltIn lists the extensions of the official image.
const phpBuiltIn = "ctype curl date dom fileinfo filter hash iconv json libxml mbstring mysqlnd openssl pcre pdo pdo_sqlite phar posix " +
	"random readline reflection session simplexml sodium spl sqlite3 standard tokenizer xml xmlreader xmlwriter zlib"

var (
	herokuPHP    = regexp.MustCompile(`^\S*heroku-php-(?:apache2|nginx)(?: +(\w[\w./-]*|\./?))?$`)
	phpExtension = regexp.MustCompile(`^ext-(\w+)$`)
	phpDriver    = regexp.MustCompile(`\bmysqli|\bpg_connect|["'](?:mysql|pgsql):`)
	composerOr   = regexp.MustCompile(`\|+`)
)

type composerPackage struct{ Require map[string]string }

func phpRecipe(s source) (*Recipe, error) {
	var manifest composerPackage
	var lock struct{ Packages []composerPackage }
	if err := s.decode("composer.json", &manifest); err != nil && s.has("composer.json") {
		return nil, err
	}
	_ = s.decode("composer.lock", &lock) // Composer reports an invalid lock file
	packages := slices.Concat([]composerPackage{manifest}, lock.Packages)

	r := newRecipe(s, phpTemplate)
	version := phpVersion(packages)
	r.Toolchain = phpImage(version)
	r.port = defaultPort
	root, err := phpRoot(s)
	if err != nil {
		return nil, err
	}
	r.note("PHP %s with Apache, whose document root is %s", version, root)
	r.noteTopIsPublic(root)
	r.replacesWeb = herokuPHP.MatchString(s.web)
	if s.web == "" || r.replacesWeb {
		r.command = "apache2-foreground"
	}
	r.values["Root"] = path.Join("/app", root)
	r.values["Router"] = root != "." && s.has(root+"/index.php") && !s.has(root+"/.htaccess")
	r.values["Composer"] = s.has("composer.json")
	r.values["Extensions"] = phpExtensions(s, packages)
	r.values["Files"] = s.present("composer.json", "composer.lock", "auth.json")
	if strings.Contains(s.read("composer.json"), `"path"`) || s.hasDir("patches") {
		r.values["Files"] = ""
	}
	if s.has("composer.json") {
		r.Dockerignore += "vendor\n"
	}
	switch {
	case s.has("artisan"):
		r.laravel(s)
	case manifest.Require["symfony/framework-bundle"] != "":
		r.values["Env"] = "APP_ENV=prod"
		r.values["Console"] = symfonyAssets(manifest)
		r.secrets = map[string]string{"APP_SECRET": "openssl rand -hex 32"}
		r.Dockerignore += "!.env\n!.env.prod\n" // Symfony keeps its defaults there
	}
	return r, nil
}

func phpImage(version string) string { return "php:" + version + "-apache" }

// symfonyAssets returns the commands without which AssetMapper serves nothing in production.
func symfonyAssets(manifest composerPackage) (commands []string) {
	if manifest.Require["symfony/asset-mapper"] == "" {
		return nil
	}
	commands = []string{"importmap:install"}
	for _, tool := range []string{"tailwind", "sass"} {
		if manifest.Require["symfonycasts/"+tool+"-bundle"] != "" {
			commands = append(commands, tool+":build")
		}
	}
	return append(commands, "asset-map:compile")
}

func (r *Recipe) laravel(s source) {
	r.values["Env"] = "APP_ENV=production LOG_CHANNEL=stderr"
	r.values["Prepare"] = "mkdir -p bootstrap/cache storage/framework/cache storage/framework/sessions storage/framework/views && " +
		"ln -sfn ../storage/app/public public/storage"
	r.secrets = map[string]string{"APP_KEY": "php artisan key:generate --show"}
	r.Dockerignore += "public/hot\nbootstrap/cache/*.php\n"
	if !s.hasDir("database/migrations") {
		return
	}
	r.before = "php artisan migrate --force"
	if strings.Contains(s.read("config/database.php"), "'DB_CONNECTION', 'sqlite'") {
		// The file that `before` migrates is in another container.
		r.command = `[ "${DB_CONNECTION:-sqlite}" != sqlite ] || ` + r.before + " && exec " + r.command
		r.warn("Laravel defaults to SQLite, whose data each deployment loses; to keep it, set DB_CONNECTION to pgsql in deploy.env " +
			"and add `resources: { db: { type: postgres } }`")
	}
}

// phpRoot returns the document root.
func phpRoot(s source) (string, error) {
	if m := herokuPHP.FindStringSubmatch(s.web); m != nil {
		return path.Clean(m[1]), nil
	}
	if strings.Contains(s.web, "heroku-php-") {
		return "", fmt.Errorf("cannot convert the options of `%s`; keep only the directory, and move the rules to .htaccess", s.web)
	}
	root := "."
	var candidates []candidate
	for page := range strings.FieldsSeq(s.present("index.php", "web/index.php", "webroot/index.php", "public_html/index.php", "public/index.php")) {
		root = path.Dir(page)
		candidates = append(candidates, candidate{page, procfileLine("heroku-php-apache2 " + root)})
	}
	switch {
	case len(candidates) > 1:
		return "", ambiguous("the document root", candidates)
	case len(candidates) == 0 && s.has("public/index.html") && s.match("public/*.php") != "":
		return "public", nil
	case len(candidates) == 0 && s.web == "" && !s.has("index.html"):
		return "", noService("the PHP project has no index.php; to name its document root, " + procfileLine("heroku-php-apache2 DIRECTORY"))
	}
	return root, nil
}

// phpVersion returns the preferred version that the project and its locked packages accept.
func phpVersion(packages []composerPackage) string {
	releases := []string{"8.4", "8.3", "8.2", "8.5", "8.1", "8.0", "7.4"}
	for _, p := range packages {
		required := strings.ReplaceAll(composerOr.ReplaceAllString(p.Require["php"], "||"), "~", "~=")
		accepted := slices.DeleteFunc(slices.Clone(releases), func(line string) bool { return pickVersion(required, []string{line}) != line })
		if len(accepted) > 0 {
			releases = accepted
		}
	}
	return releases[0]
}

func phpExtensions(s source, packages []composerPackage) string {
	const maxFiles = 100
	needed := map[string]bool{}
	for _, p := range packages {
		for name := range p.Require {
			extension := submatch(phpExtension, strings.ToLower(name))
			if extension != "" && !mentions(phpBuiltIn, extension) {
				needed[extension] = true
			}
		}
	}
	files := s.sources(".php")
	connects := func(name string) bool { return phpDriver.MatchString(s.read(name)) }
	if s.first("artisan", "config/packages/doctrine.yaml") != "" || slices.ContainsFunc(files[:min(len(files), maxFiles)], connects) {
		for _, driver := range []string{"mysqli", "pdo_mysql", "pdo_pgsql", "pgsql"} {
			needed[driver] = true
		}
	}
	return strings.Join(slices.Sorted(maps.Keys(needed)), " ")
}
