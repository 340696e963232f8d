package project

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	goHTTP      = "package main\nimport \"net/http\"\nfunc main() { http.ListenAndServe(\":9000\", nil) }"
	flaskApp    = "app = Flask(__name__)\n"
	vitePackage = `{"scripts": {"start": "vite", "build": "vite build"}, "devDependencies": {"vite": "7"}}`
	nextPackage = `{"scripts": {"start": "next start", "build": "next build"}, "dependencies": {"next": "15"}}`
	bootPOM     = "<java.version>1.8</java.version><artifactId>spring-boot-maven-plugin</artifactId>"
)

// TestAmbiguity applies each line that a refusal offers, and requires each to give a different Dockerfile.
func TestAmbiguity(t *testing.T) {
	t.Parallel()
	const angular = `{"architect": {"build": {"builder": "@angular/build:application"}}}`
	for name, f := range map[string]files{
		"two Go servers":      {"go.mod": "module a", "cmd/api/main.go": goHTTP, "cmd/api-admin/main.go": goHTTP},
		"two Flask files":     {"requirements.txt": "", "admin.py": flaskApp, "shop.py": flaskApp},
		"Go and Python":       {"go.mod": "module a", "main.go": goHTTP, "app.py": flaskApp},
		"Python and Node":     {"app.py": flaskApp, "package.json": nextPackage},
		"two Node files":      {"package.json": "{}", "app.js": "a.listen(80)", "server.js": "a.listen(81)"},
		"a site and a server": {"package.json": vitePackage, "index.html": "", "server.js": "a.listen(81)"},
		"two sites":           {"index.html": "", "public/index.html": ""},
		"two document roots":  {"index.php": "", "public/index.php": ""},
		"two Maven modules":   {"pom.xml": "", "a/pom.xml": bootPOM, "a/src/A.java": "", "b/pom.xml": bootPOM, "b/src/B.java": ""},
		"Maven and Gradle":    {"pom.xml": bootPOM, "build.gradle": "", "src/A.java": ""},
		"two Rust binaries":   {"Cargo.toml": "[package]\nname = \"a\"", "src/main.rs": "", "src/bin/b.rs": ""},
		"two Sinatra files":   {"Gemfile": "", "a.rb": "require 'sinatra'", "b.rb": "require 'sinatra'"},
		"a workspace": {
			"package.json": `{"workspaces": ["apps/*"]}`, "apps/docs/package.json": nextPackage,
			"apps/web/package.json": vitePackage, "apps/web/index.html": "",
		},
		"two Angular applications": {
			"package.json": `{"scripts": {"build": "ng build"}}`, "angular.json": `{"projects": {"a": ` + angular + `, "b": ` + angular + `}}`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			refusal := inspect(f).Unbuildable
			results := map[string]bool{}
			for _, line := range strings.Split(refusal, "\n")[1:] {
				parts := strings.Split(line, "`")
				file := strings.TrimPrefix(parts[2], " in a ")
				f[file] = parts[1]
				p := inspect(f)
				delete(f, file)
				if p.Recipe == nil {
					t.Fatalf("%s: %s", line, p.Unbuildable)
				}
				results[p.Recipe.Dockerfile] = true
			}
			if len(results) != 2 {
				t.Errorf("%d results of: %s", len(results), refusal)
			}
		})
	}
}

func TestDetection(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		files   files
		options Options
		want    []string // in the Dockerfile, the service file, the warnings or the refusal; not there after a !
	}{
		"Rails with assets": {
			files: files{"Gemfile": `gem "rails"`, "config/application.rb": "", "Procfile": "web: bundle exec puma", "package.json": vitePackage},
			want:  []string{"FROM ruby:3.4-slim", "npm run build", "SECRET_KEY_BASE: a-secret-key-base"},
		},
		"Laravel with a bounded package": {
			files: files{
				"composer.json": `{"require": {"php": "^8.1", "ext-gd": "*", "ext-json": "*"}}`, "artisan": "", "public/index.php": "",
				"composer.lock": `{"packages": [{"require": {"php": "~8.1.0|~8.2.0"}}]}`, "package.json": vitePackage,
			},
			want: []string{"php:8.2-apache", "extensions gd mysqli", "DocumentRoot /app/public", "APP_KEY"},
		},
		"Rails with the Solid gems": {
			files: files{
				"Gemfile": "gem 'rails'\ngem 'pg'\ngem 'puma'", "config.ru": "", "config/application.rb": "",
				"config/database.yml": "production:\n  primary: &p\n    database: a\n\n  cache:\n    <<: *p\n  queue:\n    <<: *p",
			},
			want: []string{"%w[cache queue]", "rake db:prepare"},
		},
		"Symfony with AssetMapper and SQLite": {
			files: files{
				"composer.json": `{"require": {"symfony/framework-bundle": "7", "symfony/asset-mapper": "7"}}`, "public/index.php": "",
				".env": `DATABASE_URL="sqlite:///%kernel.project_dir%/var/app.db"`,
			},
			want: []string{"RUN php bin/console asset-map:compile", ".env names SQLite"},
		},
		"SQLite in a comment and in memory": {
			files: files{"app.py": flaskApp + "# sqlite:///a.db\nURL = 'sqlite:///:memory:'"},
			want:  []string{"!SQLite"},
		},
		"an entry point that completes the application": {
			files: files{"app.py": flaskApp + "sqlite3.connect(name)", "wsgi.py": "from app import app as application\nimport routes"},
			want:  []string{"wsgi:application", "app.py names SQLite"},
		},
		"Yarn 1 and Prisma 7 on the newest Node": {
			files: files{"package.json": nextPackage, "yarn.lock": "", ".nvmrc": "lts/*", "prisma.config.ts": `url: env("DIRECT_URL")`},
			want:  []string{"FROM node:26", "npm install --global yarn@1", "ARG DIRECT_URL="},
		},
		"an Angular server": {
			files: files{
				"package.json": `{"scripts": {"build": "ng build"}}`,
				"angular.json": `{"projects": {"a": {"architect": {"build": {"builder": "x:application", "options": {"ssr": true}}}}}}`,
			},
			want: []string{"export NG_ALLOWED_HOSTS=", "status: 200-399"},
		},
		"TypeScript that Node cannot load": {
			files: files{"package.json": "{}", "src/main.ts": "import a from './a'\na.listen(80)", "src/a.ts": ""},
			want:  []string{"cannot start src/main.ts", "!FROM"},
		},
		"TypeScript that Node can load": {
			files: files{"package.json": "{}", "src/main.ts": "import a from './a.ts'\na.listen(80)", "src/a.ts": ""},
			want:  []string{`["node", "src/main.ts"]`},
		},
		"Gradle 9 for Java 11": {
			files: files{
				"build.gradle": "mainClass\nJavaLanguageVersion.of(11)", "src/A.java": "",
				"gradle/wrapper/gradle-wrapper.properties": "gradle-9.1.0-bin.zip",
			},
			want: []string{"FROM gradle:9-jdk17", "--from=eclipse-temurin:11-jdk", "FROM eclipse-temurin:11-jre"},
		},
		"Spring Boot": {
			files: files{"pom.xml": bootPOM, "src/A.java": ""},
			want:  []string{"temurin:8-jre", "-Dserver.port=$PORT", "http: /"},
		},
		"a start script that names the language": {
			files: files{"Procfile": "web: ./run.sh", "run.sh": "gunicorn a:b\n# node", "requirements.txt": "", "package.json": nextPackage},
			want:  []string{"FROM python:3.13-slim"},
		},
		"a command of an absent language": {
			files: files{"Procfile": "web: bundle exec puma", "package.json": vitePackage},
			want:  []string{"runs bundle, but there is no Gemfile", "!FROM"},
		},
		"the assets of an unknown language": {
			files: files{"mix.exs": "", "package.json": vitePackage, "index.html": ""},
			want:  []string{"no recipe for Elixir", "!FROM"},
		},
		"a page beside an unknown program": {
			files: files{"requirements.txt": "", "bot.py": "", "index.html": ""},
			want:  []string{"Staticfile", "!FROM"},
		},
		"a page beside a server": {
			files: files{"index.html": "", "main.ts": "Deno.serve(handler)"},
			want:  []string{"publish the source of main.ts", "!FROM"},
		},
		"a site with a server in another script": {
			files: files{
				"package.json": `{"scripts": {"build": "vite build", "server": "node ./b/api.js"}}`, "index.html": "", "b/api.js": "a.listen(81)",
			},
			want: []string{"web: node b/api.js", "!FROM"},
		},
		"a page beside PHP": {
			files: files{"index.html": "", "contact.php": ""},
			want:  []string{"-apache", "!caddy"},
		},
		"an indirect development server": {
			files: files{"package.json": `{"scripts": {"start": "npm run dev", "dev": "webpack serve"}}`},
			want:  []string{"development server (`webpack serve`)", "!FROM"},
		},
		"an exported Next.js site": {
			files: files{"package.json": nextPackage, "next.config.mjs": "export default { output: 'export' }"},
			want:  []string{"/app/out /srv"},
		},
		"an export in a comment": {
			files: files{"package.json": nextPackage, "next.config.mjs": "// output: 'export'"},
			want:  []string{`"npm", "run", "start"`},
		},
		"a command among the development dependencies": {
			files: files{"package.json": `{"scripts": {"start": "tsx a.ts"}, "devDependencies": {"tsx": "4"}}`},
			want:  []string{"FROM", "!prune"},
		},
		"the version of pnpm, and Prisma": {
			files: files{
				"package.json":   `{"scripts": {"start": "node a"}, "engines": {"pnpm": ">=11"}, "dependencies": {"prisma": "6"}}`,
				"pnpm-lock.yaml": "",
			},
			want: []string{"pnpm@11\n", " openssl "},
		},
		"a Pipfile without a lock": {files: files{"Pipfile": "", "app.py": flaskApp}, want: []string{"pipenv lock", "--preload"}},
		"a Go worker process": {
			files: files{"go.mod": "module a", "main.go": goHTTP, "cmd/mail/main.go": "package main", "Procfile": "worker: mail"},
			want:  []string{"-o /out/mail", `CMD ["/app/bin/a"]`},
		},
		"the service's directory in a monorepo": {
			files:   files{"go.mod": "module a", "services/orders/main.go": goHTTP, "services/users/main.go": goHTTP},
			options: Options{Home: "services/orders"},
			want:    []string{"./services/orders", "!users"},
		},
		"a service beside the root's application": {
			files:   files{"package.json": nextPackage, "admin/Gemfile": "", "admin/config.ru": ""},
			options: Options{Home: "admin"},
			want:    []string{"admin is not a part", "!FROM"},
		},
		"an import of a development dependency": {
			files: files{"package.json": `{"scripts": {"start": "node a"}, "devDependencies": {"dotenv": "1"}}`, "b.js": "import 'dotenv/config'"},
			want:  []string{"FROM", "!prune"},
		},
		"an argument that changes in each run": {
			files:   files{"package.json": nextPackage},
			options: Options{Build: ci.Build{Args: map[string]string{"API": "/v2", "SHA": "${{ run.sha }}"}, Secrets: []string{"npm-token"}}},
			want:    []string{"ARG API\nCOPY package.json", "npm install\nARG SHA\n", "export NPM_TOKEN=", "!no effect"},
		},
		"settings that a Dockerfile does not use": {
			files:   files{"Dockerfile": "FROM a AS app\nARG USED=1\nFROM app AS dev-envs"},
			options: Options{Build: ci.Build{Args: map[string]string{"USED": "", "LOST": ""}, Secrets: []string{"token"}}},
			want:    []string{"ARG LOST", "id=token", "!USED", "target: STAGE"},
		},
		"an unknown key in a Staticfile": {files: files{"index.html": "", "Staticfile": "\nssi: enabled"}, want: []string{"Staticfile:2"}},
	} {
		t.Run(name, func(t *testing.T) {
			p := inspectWith(c.files, c.options)
			got := p.Unbuildable + strings.Join(p.Warnings, "\n")
			if p.Recipe != nil {
				s, err := p.Service(ServiceOptions{Name: "a"})
				if err != nil {
					t.Fatal(err)
				}
				got += p.Recipe.Dockerfile + s.Text
			}
			for _, want := range c.want {
				text, absent := strings.CutPrefix(want, "!")
				if strings.Contains(got, text) == absent {
					t.Errorf("want %q in:\n%s", want, got)
				}
			}
		})
	}
}

func TestNeedsOutsideTheManifest(t *testing.T) {
	t.Parallel()
	const (
		crate  = "[package]\nname = \"a\"\n"
		locked = "name = \"django\"\nversion = \"3.2.1\""
	)
	rails := func(driver string) files {
		return files{"Gemfile": "gem 'rails'\ngem '" + driver + "'", "config/application.rb": "", "config/database.yml": "", "Procfile": "web: puma"}
	}
	for name, c := range map[string]struct {
		files files
		want  string // in the notes or warnings; not there after a !
	}{
		"Rails with a server": {rails("pg"), "set deploy.before to `bundle exec rake db:migrate`"},
		"Rails with a file":   {rails("sqlite3"), "does not create the database"},
		"a schema script":     {files{"app.py": flaskApp, "init_db.py": ""}, "init_db.py seems to set up"},
		"a script that runs":  {files{"app.py": flaskApp, "init_db.py": "", "Procfile": "release: python init_db.py"}, "!seems to set up"},
		"migrations":          {files{"app.py": flaskApp, "alembic.ini": ""}, "alembic.ini seems to set up"},
		"migrations that run": {files{"app.py": flaskApp, "alembic.ini": "", "Procfile": "release: flask db upgrade"}, "!seems to set up"},
		"a pinned Django":     {files{"app.py": flaskApp, "requirements.txt": "Django==2.2.9"}, "Python 3.9,"},
		"a pinned plugin":     {files{"app.py": flaskApp, "requirements.txt": "pytest-django==4.1.0"}, "Python 3.13,"},
		"a locked Django":     {files{"app.py": flaskApp, "pyproject.toml": `python = "^3.8"`, "poetry.lock": locked}, "Python 3.10,"},
		"a newer requirement": {files{"app.py": flaskApp, "pyproject.toml": `python = "~3.11"`, "poetry.lock": locked}, "Python 3.11,"},
		"a data directory":    {files{"index.php": "", ".gitignore": "/uploads/\n"}, "unless /app/uploads is"},
		"PORT in a help text": {files{"Cargo.toml": crate, "src/main.rs": `TcpListener; hint("PORT"); o.port.unwrap_or(81)`}, "port 81,"},
		"PORT as a variable":  {files{"Cargo.toml": crate, "src/main.rs": `TcpListener; env::var("PORT")`}, "reads from PORT"},
		"a daemon":            {files{"Cargo.toml": crate + "[dependencies]\ndaemonize = \"1\"", "src/main.rs": ""}, "foreground"},
	} {
		t.Run(name, func(t *testing.T) {
			p := inspect(c.files)
			if p.Recipe == nil {
				t.Fatal(p.Unbuildable)
			}
			_, got := configOf(t, p)
			got += strings.Join(p.Recipe.Notes, "\n") + strings.Join(p.Warnings, "\n")
			text, absent := strings.CutPrefix(c.want, "!")
			if strings.Contains(got, text) == absent {
				t.Errorf("want %q in:\n%s", c.want, got)
			}
		})
	}
}
