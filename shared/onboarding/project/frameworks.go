package project

import (
	"cmp"
	"encoding/json"
	"maps"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
)

// nodeApp is what a package's build produces: a server with a command, or a site.
type nodeApp struct {
	command string
	site    *site
	dir     string // of a workspace's package, or ""

	framework string
	build     string // for a package without a build script
	buildEnv  string
	tool      string // a package that the command needs, and that the project does not list
}

var (
	jsComment   = regexp.MustCompile(`(?m)(^|\s)//.*$|(?s:(^|\s)/\*.*?\*/)`)
	outputFlag  = regexp.MustCompile(`(?:--(?:outDir|out-dir|output-dir|dist-dir|dest|output)[ =]|BUILD_PATH=)['"]?([\w./-]+)`)
	baseFlag    = regexp.MustCompile(`(?:--(?:base|base-href|public-url)[ =]|PUBLIC_URL=)['"]?([\w./-]+)`)
	noSSR       = regexp.MustCompile(`\bssr\s*:\s*false`)
	hostAdapter = regexp.MustCompile(`@(?:astrojs/|sveltejs/adapter-)(?:vercel|netlify|cloudflare)`)
)

// config returns a tool's configuration without comments.
func (s source) config(tool string) string {
	return jsComment.ReplaceAllString(s.read(s.match(tool+".config.*[jt]s")), "")
}

// setting returns the literal value of a key in JavaScript or JSON, also within resolve(__dirname, ...), or "".
func setting(config, key string) string {
	return submatch(regexp.MustCompile(`\b`+key+`["']?\s*:\s*(?:[\w.]+\(__dirname,\s*)?["'\x60]([^"'\x60]+)`), config)
}

// frameworkApp returns what a package's framework builds, or the zero nodeApp. A framework comes before the bundler that it uses.
func frameworkApp(s source, pkg packageJSON) (nodeApp, error) {
	const nitro = "node .output/server/index.mjs"
	vite := s.config("vite")
	adapter := hostAdapter.FindString(s.config("astro") + s.config("svelte") + vite)
	switch {
	case adapter != "":
		return nodeApp{}, noService(adapter + " builds for another host; use the framework's Node or static adapter")
	case pkg.needs("next"):
		app := nodeApp{framework: "Next.js", build: "npx next build", command: "next start"}
		config := s.config("next")
		if setting(config, "output") == "export" || strings.Contains(pkg.Scripts["build"], "next export") {
			app.site = &site{root: cmp.Or(setting(config, "distDir"), "out"), base: setting(config, "basePath")}
		}
		return app, nil
	case pkg.needs("nuxt") && mentions(pkg.Scripts["build"], "generate") && !mentions(pkg.Scripts["build"], "build"):
		return nodeApp{framework: "Nuxt", site: &site{root: ".output/public"}}, nil
	case pkg.needs("nuxt"):
		return nodeApp{framework: "Nuxt", build: "npx nuxt build", command: nitro}, nil
	case pkg.needs("astro"):
		config := s.config("astro")
		out := cmp.Or(setting(config, "outDir"), "dist")
		if strings.Contains(config, "@astrojs/node") {
			return nodeApp{framework: "Astro", command: "node " + path.Join(out, "server/entry.mjs")}, nil
		}
		return nodeApp{framework: "Astro", site: &site{root: out, base: setting(config, "base")}}, nil
	case pkg.needs("@sveltejs/kit"):
		return svelteKitApp(s.config("svelte") + vite), nil
	case pkg.needs("@react-router/dev") || pkg.needs("@remix-run/dev"):
		return routerApp(pkg, s.config("react-router")+vite), nil
	case pkg.needs("nitro") || pkg.needs("vinxi") || pkg.needs("@tanstack/nitro-v2-vite-plugin"):
		return nodeApp{framework: "Nitro", command: nitro}, nil
	case pkg.needs("@tanstack/react-start") || pkg.needs("@tanstack/solid-start"):
		return nodeApp{framework: "TanStack Start", tool: "srvx@0.11", command: "srvx --prod -s ../client dist/server/server.js"}, nil
	case pkg.needs("@nestjs/core"):
		return nodeApp{command: "node dist/main"}, nil // the source sets the port
	case s.has("angular.json"):
		return angularApp(s)
	}
	return bundledApp(s, pkg), nil
}

func svelteKitApp(config string) nodeApp {
	app := nodeApp{framework: "SvelteKit", command: "node " + cmp.Or(setting(config, "out"), "build")}
	if strings.Contains(config, "adapter-static") {
		app.site = &site{root: cmp.Or(setting(config, "pages"), "build"), base: setting(config, "base")}
		app.site.shell = setting(config, "fallback")
		app.site.fallback = app.site.shell != "" && app.site.shell != "404.html"
	} else if strings.Contains(config, "adapter-auto") {
		app.buildEnv = "GCP_BUILDPACKS=1" // the only setting for which adapter-auto builds a Node server
	}
	return app
}

func routerApp(pkg packageJSON, config string) nodeApp {
	out := cmp.Or(setting(config, "buildDirectory"), "build")
	app := nodeApp{framework: "React Router", command: "react-router-serve " + out + "/server/index.js"}
	if pkg.needs("@remix-run/dev") {
		app = nodeApp{framework: "Remix", command: "remix-serve " + out + "/server/index.js"}
	}
	if noSSR.MatchString(config) {
		app.site = &site{root: out + "/client", base: setting(config, "base"), fallback: true}
	}
	return app
}

// bundledApp returns the site of a bundler or a site generator, or the zero nodeApp.
func bundledApp(s source, pkg packageJSON) nodeApp {
	build := s.expand("npm run " + pkg.buildScript())
	vite := s.config("vite")
	viteRoot := setting(vite, "root")
	t := &site{root: "dist", fallback: true}
	app := nodeApp{site: t}
	switch {
	case pkg.needs("react-scripts"):
		app.framework = "Create React App"
		t.root = "build"
		if home, err := url.Parse(pkg.Homepage); err == nil {
			t.base = home.Path
		}
	case pkg.needs("expo") && setting(s.read("app.json"), "output") != "server":
		app.framework = "Expo"
		app.build = "npx expo export --platform web"
	case pkg.needs("gatsby"):
		app.framework = "Gatsby"
		*t = site{root: "public"}
	case pkg.needs("@docusaurus/core"):
		app.framework = "Docusaurus"
		*t = site{root: "build", base: setting(s.config("docusaurus"), "baseUrl")}
	case pkg.needs("@11ty/eleventy"):
		app.framework = "Eleventy"
		*t = site{root: cmp.Or(setting(s.config("eleventy")+s.read(".eleventy.js"), "output"), "_site")}
	case pkg.needs("@vue/cli-service"):
		app.framework = "Vue CLI"
		t.root = cmp.Or(setting(s.config("vue"), "outputDir"), t.root)
		t.base = setting(s.config("vue"), "publicPath")
	case (pkg.needs("vite") || mentions(build, "vite")) && s.has(path.Join(viteRoot, "index.html")):
		app.framework = "Vite"
		app.build = "npx vite build"
		t.root = path.Join(viteRoot, cmp.Or(setting(vite, "outDir"), t.root))
		t.base = setting(vite, "base")
	case mentions(build, "parcel") && len(s.sources(".html")) > 0:
		app.framework = "Parcel"
	case pkg.needs("html-webpack-plugin"):
		app.framework = "webpack"
		t.root = cmp.Or(setting(s.config("webpack"), "path"), t.root)
		t.base = setting(s.config("webpack"), "publicPath")
	default:
		return nodeApp{}
	}
	t.root = cmp.Or(submatch(outputFlag, build), t.root)
	t.base = cmp.Or(submatch(baseFlag, build), t.base)
	return app
}

type angularProject struct {
	ProjectType string
	Architect   struct {
		Build struct {
			Builder string
			Options struct {
				OutputPath, SSR      any
				OutputMode, BaseHref string
			}
		}
	}
}

func angularApp(s source) (nodeApp, error) {
	var workspace struct{ Projects map[string]angularProject }
	err := json.Unmarshal([]byte(jsComment.ReplaceAllString(s.read("angular.json"), "")), &workspace)
	if err != nil {
		return nodeApp{}, noService("angular.json is not valid: " + err.Error())
	}
	var app nodeApp
	var candidates []candidate
	for _, name := range slices.Sorted(maps.Keys(workspace.Projects)) {
		project := workspace.Projects[name]
		if project.ProjectType != "library" && project.Architect.Build.Builder != "" {
			app = project.app(name)
			candidates = append(candidates, candidate{name + " in angular.json", app.selector()})
		}
	}
	if len(candidates) > 1 {
		return nodeApp{}, ambiguous("the application", candidates)
	}
	return app, nil
}

func (p angularProject) app(name string) nodeApp {
	build := p.Architect.Build
	out := "dist/" + name
	browser := ""
	if strings.HasSuffix(build.Builder, ":application") {
		browser = "browser"
	}
	switch value := build.Options.OutputPath.(type) {
	case string:
		out = value
	case map[string]any:
		out, _ = value["base"].(string)
		if dir, set := value["browser"].(string); set {
			browser = dir
		}
	}
	if build.Options.SSR != nil && build.Options.SSR != false && build.Options.OutputMode != "static" {
		return nodeApp{framework: "Angular", command: "node " + out + "/server/server.mjs"}
	}
	return nodeApp{framework: "Angular", site: &site{root: path.Join(out, browser), base: build.Options.BaseHref, fallback: true}}
}

func (a nodeApp) selector() string {
	switch {
	case a.site != nil:
		return staticfileLine(path.Join(a.dir, a.site.root))
	case a.dir != "":
		return procfileLine("cd " + a.dir + " && " + a.command)
	}
	return procfileLine(a.command)
}
