package project

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"
)

var (
	rspecFile    = regexp.MustCompile(`^spec/.*_spec\.rb$`)
	minitestFile = regexp.MustCompile(`^test/(.*_test|(.*/)?test_[^/]*)\.rb$`)
)

func rubyStarter(s source) *Starter {
	version, _ := rubyVersion(s)
	uses := usesGem(s)
	t := &Starter{Manifest: s.first("Gemfile.lock"), Image: "ruby:" + version, Env: []string{"RAILS_ENV: test", "RACK_ENV: test"}}
	t.cache("GEM_HOME", StarterCache{Name: "gems-" + version, Snapshot: true})
	_, packages := gemLibraries(uses)
	t.apt(packages)
	t.run("bundle install")
	t.assets(s)
	rails := s.has("config/application.rb") && s.has("bin/rails")
	if rails && s.has("config/database.yml") {
		t.railsDatabase(s, uses)
	}
	if rails && uses("tailwindcss-rails|dartsass-rails") {
		t.run("bundle exec rake test:prepare")
	}
	t.noteServers(s.read("Gemfile"))

	t.Test = `bundle exec ruby -Ilib -Itest -e 'Dir["./test/**/{*_test,test_*}.rb"].each { |file| require file }'`
	if rails {
		t.Test = "bundle exec ruby bin/rails test"
	}
	var commands []string
	if slices.ContainsFunc(s.testFiles(minitestFile, nil), func(name string) bool { return path.Base(name) != "test_helper.rb" }) {
		commands = append(commands, t.Test)
	}
	if len(s.testFiles(rspecFile, nil)) > 0 {
		commands = append(commands, "bundle exec rspec")
	}
	t.HasTests = len(commands) > 0
	t.Test = cmp.Or(strings.Join(commands, "\n"), t.Test)
	return t
}

func (t *Starter) railsDatabase(s source, uses func(gems string) bool) {
	adapter := submatch(railsAdapter, s.read("config/database.yml"))
	switch {
	case adapter == "mysql2" || adapter == "trilogy":
		t.Services = append(t.Services, `{ id: db, image: "mysql:8.4", env: { MYSQL_ROOT_PASSWORD: test }, ready: { tcp: 3306 } }`)
		t.Env = append(t.Env, "DATABASE_URL: "+adapter+"://root:test@db/test")
		t.note("the tests get an empty MySQL database as DATABASE_URL")
	case adapter != "sqlite3" && uses("pg"):
		t.postgres()
	}
	task := "db:migrate"
	if s.has("db/schema.rb") {
		task = "db:schema:load"
	}
	t.run("bundle exec rake db:create " + task)
}

var railsAdapter = regexp.MustCompile(`(?m)^\s*adapter:\s*(\w+)`)
