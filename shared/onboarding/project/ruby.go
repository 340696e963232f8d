package project

import (
	"cmp"
	"errors"
	"regexp"
	"strings"
)

var rubyLanguage = language{
	name: "Ruby", manifests: "Gemfile config.ru", programs: "ruby bundle rails rake rackup puma unicorn", detect: rubyRecipe,
}

const rubyTemplate = `
{{define "env"}}ENV RAILS_ENV=production RACK_ENV=production APP_ENV=production BUNDLE_WITHOUT=development:test{{end}}
FROM {{.Toolchain}} AS build
WORKDIR /app
{{template "env"}}
{{apt .BuildPackages}}
{{args}}
{{install .Files "bundle install && cp Gemfile.lock /tmp/ && mkdir -p /usr/local/bundle"}}
# Bundler may have added this platform to the lock file.
RUN cp /tmp/Gemfile.lock .
{{if .Scripts}}
# A checkout on Windows changes the line ends and modes of scripts.
RUN for script in $(grep -rIl '^#!' bin); do sed -i 's/\r$//' "$script" && chmod +x "$script"; done
{{end}}
{{assets}}
{{if .Precompile}}{{run "SECRET_KEY_BASE=${SECRET_KEY_BASE:-only-for-the-build} bundle exec rake assets:precompile"}}{{end}}
{{clean "node_modules tmp/cache"}} && mkdir -p log tmp/pids
FROM {{.Toolchain}}-slim
{{apt .Packages}}
{{home .User}}
COPY --from=build /usr/local/bundle /usr/local/bundle
COPY --from=build --chown={{.User}} /app /app
{{template "env"}}
ENV HOME=/tmp RAILS_LOG_TO_STDOUT=1 RAILS_SERVE_STATIC_FILES=1 PATH=/app/bin:$PATH
{{with .Databases}}
# Rails applies DATABASE_URL only to its primary database.
RUN echo '%w[{{.}}].each { |name| ENV["#{name.upcase}_DATABASE_URL"] ||= ENV["DATABASE_URL"]&.sub(/[?]|$/) { "_#{name}#{$&}" } }' >/opt/databases.rb
ENV RUBYOPT=-r/opt/databases.rb
{{end}}
{{start .User}}
`

var (
	rubyPin     = regexp.MustCompile(`(?m)^\s*ruby[ (]+["']([^"']+)["']`)
	rubyLocked  = regexp.MustCompile(`RUBY VERSION\s+ruby (\d+\.\d+\.\d+)`)
	rubyLocal   = regexp.MustCompile(`(?m)^[^#\n]*(\bpath\b|\bgemspec\b|eval_gemfile|require_relative)`)
	pumaPort    = regexp.MustCompile(`(?m)^\s*(?:port[ (]+|bind\W+tcp://[\d.]+:)(\d+)`)
	sinatraMain = regexp.MustCompile(`(?m)^require ["']sinatra["']`)
)

// gemPackages are the Debian packages that gems need at run time. A -dev package has the same name in every Debian release.
var gemPackages = map[string]string{
	"pg": "libpq5", "mysql2": "libmariadb3", "sqlite3": "libsqlite3-0", "ruby-vips": "libvips-tools", "mini_magick": "imagemagick",
	"rmagick": "imagemagick", "charlock_holmes": "libicu-dev", "execjs": "nodejs",
}

// usesGem returns a function that reports whether a project has one of the gems, which | separates.
func usesGem(s source) func(names string) bool {
	gems := s.read("Gemfile") + "\n" + s.read("Gemfile.lock")
	return func(names string) bool {
		return regexp.MustCompile(`(?m)^\s*gem[ (]+["'](` + names + `)["']|^    (` + names + `) \(`).MatchString(gems)
	}
}

// gemLibraries returns the Debian packages that the slim image lacks, and those that the toolchain lacks.
func gemLibraries(uses func(names string) bool) (slim, toolchain string) {
	for gem, name := range gemPackages {
		if !uses(gem) {
			continue
		}
		slim += " " + name
		if !mentions(gem, "pg", "mysql2", "sqlite3") { // the toolchain has the headers of database clients
			toolchain += " " + name
		}
	}
	return slim, toolchain
}

func rubyRecipe(s source) (*Recipe, error) {
	if !s.has("Gemfile") {
		return nil, noService("config.ru has no Gemfile beside it")
	}
	uses := usesGem(s)
	r := newRecipe(s, rubyTemplate, ".bundle", "vendor/bundle", "log", "tmp", "config/master.key", "config/credentials/*.key")
	version, origin := rubyVersion(s)
	r.Toolchain = "ruby:" + version
	r.note("Ruby %s, %s", version, origin)
	r.port = 3000
	if s.web == "" {
		command, err := rubyCommand(s, uses)
		if err != nil {
			return nil, err
		}
		r.command = command
	} else if !strings.Contains(s.web, "PORT") {
		r.port = cmp.Or(tcpPort(submatch(pumaPort, s.read("config/puma.rb"))), r.port)
	}
	if s.has("config/application.rb") && uses("rails|railties") {
		r.secrets = map[string]string{"SECRET_KEY_BASE": "openssl rand -hex 64"}
		r.values["Precompile"] = uses("sprockets-rails|propshaft|webpacker|shakapacker|vite_rails") && s.hasDir("app/assets")
		r.railsData(s, uses("pg|mysql2|trilogy"))
	}
	r.values["Packages"], r.values["BuildPackages"] = gemLibraries(uses)
	r.values["Scripts"] = s.hasDir("bin")
	r.values["Files"] = s.present("Gemfile", "Gemfile.lock", ".ruby-version", ".tool-versions")
	if rubyLocal.MatchString(s.read("Gemfile")) || s.hasDir("vendor/cache") {
		r.values["Files"] = ""
	}
	return r, nil
}

func (r *Recipe) railsData(s source, server bool) {
	if s.has("config/credentials.yml.enc") {
		r.note("if the application reads its encrypted credentials, add RAILS_MASTER_KEY to deploy.secrets")
	}
	if !s.has("config/database.yml") {
		return
	}
	if server {
		r.before = "bundle exec rake db:migrate"
		r.note("Rails needs DATABASE_URL; for PostgreSQL, add `resources: { database: { type: postgres } }` to the service file")
		r.railsDatabases(s)
		return
	}
	if s.web == "" {
		r.command = "bundle exec rake db:prepare && exec " + r.command
	} else if !strings.Contains(s.withScripts(s.web), "db:") {
		r.warn("the web command does not create the database; start it with `bundle exec rake db:prepare &&`")
	}
}

var (
	railsProduction = regexp.MustCompile(`(?m)^production:.*\n((?:[ #].*\n|\n)*)`)
	railsSolid      = regexp.MustCompile(`(?m)^  (cache|queue|cable):`)
)

// railsDatabases gives the Solid gems their own databases on the same server. Rails applies DATABASE_URL only to the primary one.
// RUBYOPT reaches every process, also a worker and a console, which replace the image's entrypoint.
func (r *Recipe) railsDatabases(s source) {
	var names []string
	for _, m := range railsSolid.FindAllStringSubmatch(submatch(railsProduction, s.read("config/database.yml")+"\n"), -1) {
		names = append(names, m[1])
	}
	if len(names) == 0 {
		return
	}
	r.values["Databases"] = strings.Join(names, " ")
	r.before = "bundle exec rake db:prepare"
	r.note("the databases %s are created beside that of DATABASE_URL, unless variables such as %s_DATABASE_URL name others",
		strings.Join(names, ", "), strings.ToUpper(names[0]))
}

func rubyCommand(s source, uses func(gems string) bool) (string, error) {
	switch {
	case s.has("config.ru") && uses("puma"):
		return "bundle exec puma --bind tcp://0.0.0.0:$PORT", nil
	case s.has("config.ru") && uses("unicorn"):
		return "bundle exec unicorn --listen 0.0.0.0:$PORT", nil
	case s.has("config.ru") && uses("thin|webrick|falcon"):
		return "bundle exec rackup --host 0.0.0.0 --port $PORT", nil
	case s.has("config.ru"):
		return "", errNoRackServer
	}
	var command string
	var candidates []candidate
	for _, name := range s.sources(".rb") {
		if !strings.Contains(name, "/") && sinatraMain.MatchString(s.read(name)) {
			command = "bundle exec ruby " + name + " -o 0.0.0.0 -p $PORT"
			candidates = append(candidates, candidate{name, procfileLine(command)})
		}
	}
	switch len(candidates) {
	case 0:
		return "", noService("the Ruby project has no config.ru; to run another program, " + procfileLine("COMMAND"))
	case 1:
		return command, nil
	}
	return "", ambiguous("the application", candidates)
}

var errNoRackServer = errors.New("the Gemfile has no web server for config.ru; run `bundle add puma`")

func rubyVersion(s source) (version, origin string) {
	releases := []string{"3.4", "3.3", "3.2", "4.0", "3.1", "3.0", "2.7"}
	required := strings.ReplaceAll(submatch(rubyPin, s.read("Gemfile")), "~>", "~=")
	for _, found := range [][2]string{
		{versionNumber.FindString(firstSetting(s.read(".ruby-version"))), ".ruby-version"},
		{s.toolVersion("ruby"), "the version manager's file"},
		{pickVersion(required, releases), "the Gemfile"},
		{submatch(rubyLocked, s.read("Gemfile.lock")), "Gemfile.lock"},
	} {
		if found[0] != "" {
			return found[0], "from " + found[1]
		}
	}
	return releases[0], "because the project names no version"
}
