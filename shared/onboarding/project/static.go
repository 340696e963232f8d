package project

import (
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"strings"
)

var staticLanguage = language{
	name: "static site", manifests: "Staticfile", detect: staticRecipe,
	hints: "index.html public/index.html dist/index.html site/index.html www/index.html",
}

const staticTemplate = `
FROM caddy:2 AS build
WORKDIR /app
COPY . .
# Browsers revalidate a file by its time and size.
RUN find . -type f -exec touch {} +
` + siteTemplate

// siteTemplate follows a stage named build, and serves one of its directories.
const siteTemplate = `
RUN find {{.Root}}/ -name '*.html' | grep -q . || { echo "{{.Root}} has no HTML file; write 'root: DIRECTORY' in a Staticfile"; exit 1; }
FROM caddy:2
ENV XDG_CONFIG_HOME=/tmp XDG_DATA_HOME=/tmp
WORKDIR /srv
{{if .Caddyfile}}
COPY --chown={{.User}} Caddyfile /etc/caddy/Caddyfile
{{with .Substitute}}RUN sed -i '{{.}}' /etc/caddy/Caddyfile{{end}}
{{else}}
RUN printf '%s\n' >/etc/caddy/Caddyfile \
    '{' 'admin off' '}' \
    ':{$PORT} {' 'root * /srv' 'encode gzip' 'header Cache-Control no-cache' \
    '@hidden {' 'path */.* /Dockerfile /Staticfile{{if eq .Root "."}} /*compose*.yml /*compose*.yaml *.sql *.key *.pem /id_rsa /id_ed25519{{end}}' 'not path /.well-known/*' '}' \
    '@page not path *.js *.mjs *.css *.map *.png *.jpg *.svg *.ico *.woff2' \
    'route {' 'error @hidden 404' \
{{with .Base}}    'redir / {{.}}/' 'uri strip_prefix {{.}}' \{{end}}
    'route @page {' 'try_files {path} {path}.html {path}/{{if .Fallback}}index.html /{{.Shell}}{{end}}' '}' \
    'file_server' '}' \
    'handle_errors {' '@custom file /404.html' 'route @custom {' 'rewrite * /404.html' 'file_server' '}' \
    'respond "{err.status_text}" {err.status_code}' '}' '}'
{{end}}
COPY --from=build --chown={{.User}} /app/{{.Root}} /srv
{{start .User}}
`

// site is a directory of files to serve.
type site struct {
	root     string
	base     string // the path prefix of its links
	fallback bool   // unknown paths get index.html, for a router in the browser
	shell    string // replaces index.html as that page
}

func staticRecipe(s source) (*Recipe, error) {
	pkg, _ := readPackage(s) // a missing file has no scripts
	if s.has("Staticfile") && (pkg.buildScript() != "" || pkg.hasWorkspaces(s)) {
		return nodeRecipe(s)
	}
	var found site
	if err := found.readStaticfile(s); err != nil {
		return nil, err
	}
	if found.root == "" {
		var candidates []candidate
		for page := range strings.FieldsSeq(s.present("index.html", "public/index.html", "dist/index.html", "site/index.html", "www/index.html")) {
			found.root = path.Dir(page)
			candidates = append(candidates, candidate{page, staticfileLine(found.root)})
		}
		if len(candidates) > 1 && pkg.buildScript() == "" {
			return nil, noService(ambiguous("the site's directory", candidates).Error())
		}
	}
	switch {
	case found.root == "" || len(s.sub(found.root).files) == 0:
		return nil, fmt.Errorf("the Staticfile needs `root: DIRECTORY` with files that git does not ignore, and has %q", found.root)
	case s.has("_config.yml") && !s.has("Staticfile"):
		return nil, noService("there is no recipe for Jekyll (_config.yml)")
	case s.first("Staticfile", "package.json") == "" && s.sub(found.root).serverSource() != "":
		return nil, noService(fmt.Sprintf("a static site would publish the source of %s; to run that, add its language's manifest; "+
			"to publish it, %s", s.sub(found.root).serverSource(), staticfileLine(found.root)))
	case s.web != "" && !s.has("package.json"):
		return nil, noService("a static site cannot run the command `" + s.web + "`")
	}
	r := newRecipe(s, staticTemplate)
	r.Toolchain = "caddy:2"
	return r, r.serve(s, found)
}

func staticfileLine(root string) string { return "write `root: " + root + "` in a Staticfile" }

// readStaticfile applies the keys that Cloud Foundry's and Railpack's files have for a site's directory and routing.
func (t *site) readStaticfile(s source) error {
	for i, line := range strings.Split(s.read("Staticfile"), "\n") {
		line = firstSetting(line)
		key, value, _ := strings.Cut(line, ":")
		key = strings.TrimSpace(key)
		value = strings.Trim(value, " \t\"'")
		routing := key == "index_fallback" || key == "pushstate"
		switch {
		case line == "" || line == "---":
		case key == "root" && value != "":
			t.root = path.Clean(value)
		case routing && mentions(strings.ToLower(value), "true", "enabled"):
			t.fallback = true
		case routing && mentions(strings.ToLower(value), "false", "disabled"):
			t.fallback = false
		default:
			return fmt.Errorf("cannot read Staticfile:%d: expected `root: DIRECTORY`, or `index_fallback: true` or `false`", i+1)
		}
	}
	return nil
}

var caddyRoot = regexp.MustCompile(`(?m)^\s*root\s+(?:\*\s+)?(\S+)`)

// serve completes a recipe that ends with siteTemplate.
func (r *Recipe) serve(s source, t site) error {
	t.root = path.Clean(t.root)
	if !plainPath.MatchString(t.root) || !fs.ValidPath(t.root) {
		return noService(fmt.Sprintf("the site's directory %q is not a plain path inside the project", t.root))
	}
	r.auxiliary = true
	r.healthy = "200-401"
	r.values["Shell"] = "index.html"
	if plainPath.MatchString(t.shell) {
		r.values["Shell"] = t.shell
	}
	r.port = defaultPort
	r.command = "caddy run --config /etc/caddy/Caddyfile --adapter caddyfile"
	r.values["Root"] = t.root
	r.values["Fallback"] = t.fallback
	if strings.HasPrefix(t.base, "/") && plainPath.MatchString(t.base) {
		r.values["Base"] = strings.TrimRight(t.base, "/")
	}
	r.note("a static site: Caddy serves the directory %s", t.root)
	r.noteTopIsPublic(t.root)
	if s.has("Caddyfile") {
		return r.useCaddyfile(s.read("Caddyfile"), t)
	}
	if t.fallback {
		r.note("unknown paths get %s; `index_fallback: false` in a Staticfile makes them 404", r.values["Shell"])
	}
	return nil
}

func (r *Recipe) noteTopIsPublic(root string) {
	if root == "." {
		r.note("visitors can download the project's files; list private ones in .dockerignore, or move the site to public/")
	}
}

func (r *Recipe) useCaddyfile(text string, t site) error {
	root := submatch(caddyRoot, text)
	if !strings.Contains(text, "{$PORT") || (root != "/srv" && root != "{{.DIST_DIR}}") {
		return noService("the Caddyfile of a static site must listen on `:{$PORT}` and have `root * /srv`")
	}
	r.values["Caddyfile"] = true
	if strings.Contains(text, "{{") { // Railpack's placeholders
		kept := ""
		if t.fallback {
			kept = `\1`
		}
		r.values["Substitute"] = `s|{{.DIST_DIR}}|/srv|g; s|{{if .IndexFallback}}\(.*\){{end}}|` + kept + "|"
	}
	r.note("Caddy uses the project's Caddyfile")
	return nil
}

var serverScript = regexp.MustCompile(`createServer\(|\b(Deno|Bun)\.serve\(|(require\(|from )["'](express|fastify|koa|hono)["']`)

// serverSource returns a file that is meant to run on a server, or "".
func (s source) serverSource() string {
	const maxScripts = 50
	programs := s.sources(".php", ".cgi", ".pl", ".py", ".rb", ".go", ".java", ".jsp", ".cs", ".asp", ".aspx", ".lua", ".c", ".cpp", ".rs")
	if len(programs) > 0 {
		return programs[0]
	}
	scripts := s.sources(".js", ".mjs", ".cjs", ".ts")
	for _, name := range scripts[:min(len(scripts), maxScripts)] {
		if serverScript.MatchString(s.read(name)) {
			return name
		}
	}
	return ""
}
