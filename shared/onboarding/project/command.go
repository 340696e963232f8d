package project

import (
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
)

var (
	commandWord  = regexp.MustCompile(`[^\s;&|()"',\[\]]+`)
	plainCommand = regexp.MustCompile(`^[\w./-]+( [\w./=@:-]+)*$`)
	shellList    = regexp.MustCompile(`[;&|\n]|^\w+=|^exec `)
	shellComment = regexp.MustCompile(`(?m)^\s*#.*$`)
	scriptCall   = regexp.MustCompile(`\b(?:npm|yarn|pnpm|bun)(?: run(?:-script)?)? ([\w:.-]+)|\bnpm:([\w:.-]+)`)
	changeDir    = regexp.MustCompile(`(?:^cd |--prefix[ =]|--cwd[ =])([\w./-]+)`)

	developmentServer = lazyregexp.New(`(?m)(?:^|[\s;&|"'/])(` + strings.Join([]string{
		`(?:vite|next|nuxt)(?: +-|\s*$|\s*[&;|"'])`,
		`(?:vite|next|nuxt|nuxi|astro|remix|react-router|vinxi|vitepress|rsbuild|wrangler|fastapi|turbo|turbo run) (?:vite:)?(?:dev|preview)\b`,
		`(?:react-scripts|react-app-rewired|craco|expo|docusaurus|react-native|nest) start\b`,
		`(?:ng|nx|vite|vue-cli-service|webpack|rspack|ember|parcel|artisan|jekyll) serve\b`,
		`parcel(?:\s*$| \S+\.html)`,
		`(?:gatsby|strapi) develop\b`,
		`(?:webpack-dev-server|live-server|lite-server|nodemon|ts-node-dev|tsx watch|runserver|flask run)\b`,
		`--(?:watch|hot|reload|serve)(?:\s|$)`,
	}, "|") + `)`)
)

func words(command string) []string { return commandWord.FindAllString(command, -1) }

// mentions reports whether a command has a word that names one of the programs.
func mentions(command string, programs ...string) bool {
	return slices.ContainsFunc(words(command), func(word string) bool { return slices.Contains(programs, path.Base(word)) })
}

// withScripts returns a command followed by the shell scripts that it names.
func (s source) withScripts(command string) string {
	texts := []string{command}
	for _, word := range words(command) {
		text := s.read(path.Clean(word))
		interpreter, _, _ := strings.Cut(text, "\n")
		if strings.HasSuffix(word, ".sh") || mentions(interpreter, "sh", "bash") {
			texts = append(texts, shellComment.ReplaceAllString(text, ""))
		} else if strings.HasPrefix(interpreter, "#!") {
			texts = append(texts, interpreter)
		}
	}
	return strings.Join(texts, "\n")
}

// expand returns a command followed by the package.json scripts that it runs, one to a line.
func (s source) expand(command string) string {
	const maxScripts = 20 // scripts can call each other
	texts := []string{s.withScripts(command)}
	for i := 0; i < min(len(texts), maxScripts); i++ {
		if m := changeDir.FindStringSubmatch(texts[i]); m != nil {
			s = s.sub(path.Clean(m[1]))
		}
		for _, m := range scriptCall.FindAllStringSubmatch(texts[i], maxScripts) {
			pkg, _ := readPackage(s) // an invalid file has no scripts
			name := m[1] + m[2]
			texts = append(texts, pkg.Scripts["pre"+name], s.withScripts(pkg.Scripts[name]))
		}
	}
	return strings.Join(texts, "\n")
}

// development returns the words with which a command starts a development server, or "".
func (s source) development(command string) string {
	m := developmentServer.FindStringSubmatch(s.expand(command))
	if m == nil {
		return ""
	}
	return strings.TrimRight(m[1], " \n-&;|\"'")
}

// execForm returns a command as the argument of CMD. It avoids a shell where it can, so that the program gets the stop signal.
func execForm(command string) string {
	args := []string{"sh", "-c", "exec " + command}
	if plainCommand.MatchString(command) {
		args = strings.Fields(command)
	} else if shellList.MatchString(command) {
		args[2] = command
	}
	for i, arg := range args {
		args[i] = strconv.Quote(arg)
	}
	return "[" + strings.Join(args, ", ") + "]"
}
