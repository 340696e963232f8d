package spec

import (
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/glob"
	"github.com/slipway-ci/slipway/shared/ci"
)

const codeHiddenConfig = "hidden_configuration"

// toolConfig describes a tool that looks for optional files in the directories above its input, and works differently without them.
type toolConfig struct {
	commands []string
	// nearest are files of which the tool reads only the nearest, and every are those of which it reads all.
	nearest, every []string
}

func withExtensions(stems string) (names []string) {
	for _, stem := range words(stems) {
		for _, extension := range words(`js mjs cjs ts mts json yml yaml`) {
			names = append(names, stem+"."+extension)
		}
	}
	return names
}

// testScripts returns the ways to start a JavaScript test runner. A package's test script most likely starts the one that is configured.
func testScripts(runner string) []string {
	return []string{runner, "yarn " + runner, "pnpm " + runner, "npm test", "yarn test", "pnpm test"}
}

var toolConfigs = []toolConfig{
	{commands: commandLines(`pytest, py.test`), nearest: words(`pytest.ini .pytest.ini pytest.toml pyproject.toml tox.ini setup.cfg`), every: words(`conftest.py`)},
	{commands: commandLines(`ruff`), nearest: words(`ruff.toml .ruff.toml pyproject.toml`)},
	{commands: commandLines(`mypy`), nearest: words(`mypy.ini .mypy.ini pyproject.toml setup.cfg`)},
	{commands: commandLines(`flake8`), nearest: words(`.flake8 setup.cfg tox.ini`)},
	{commands: commandLines(`pylint`), nearest: words(`.pylintrc pylintrc pyproject.toml`)},
	{commands: testScripts(`jest`), nearest: withExtensions(`jest.config`)},
	{commands: testScripts(`vitest`), nearest: withExtensions(`vitest.config vite.config`)},
	{commands: testScripts(`mocha`), nearest: withExtensions(`.mocharc`)},
	{commands: commandLines(`playwright test`), nearest: withExtensions(`playwright.config`)},
	{commands: commandLines(`eslint`), nearest: append(withExtensions(`eslint.config .eslintrc`), ".eslintrc")},
	{commands: commandLines(`prettier`), nearest: append(withExtensions(`prettier.config .prettierrc`), ".prettierrc")},
	{commands: commandLines(`tsc`), nearest: words(`tsconfig.json`)},
	{commands: commandLines(`golangci-lint`), nearest: words(`.golangci.yml .golangci.yaml .golangci.toml .golangci.json`)},
	{commands: commandLines(`go test, go build, go vet, gotestsum`), nearest: words(`go.work`)},
	{commands: commandLines(`cargo clippy`), nearest: words(`clippy.toml .clippy.toml`)},
	{commands: commandLines(`cargo fmt`), nearest: words(`rustfmt.toml .rustfmt.toml`)},
	{commands: commandLines(`rspec`), nearest: words(`.rspec`)},
	{commands: commandLines(`rubocop`), nearest: words(`.rubocop.yml`)},
	{commands: commandLines(`phpunit`), nearest: words(`phpunit.xml phpunit.xml.dist`)},
	{commands: commandLines(`shellcheck`), nearest: words(`.shellcheckrc`)},
	{commands: commandLines(`yamllint`), nearest: words(`.yamllint .yamllint.yml .yamllint.yaml`)},
	{commands: commandLines(`clang-tidy`), nearest: words(`.clang-tidy`)},
}

// configIndex has the paths of a repository's configuration files, by their base name.
type configIndex struct{ paths map[string][]string }

func newConfigIndex(files []string) *configIndex {
	x := &configIndex{paths: map[string][]string{}}
	for _, tool := range toolConfigs {
		for _, name := range slices.Concat(tool.nearest, tool.every) {
			x.paths[name] = nil
		}
	}
	for _, file := range files {
		name := path.Base(file)
		paths, known := x.paths[name]
		if known {
			x.paths[name] = append(paths, file)
		}
	}
	return x
}

func (x *configIndex) named(names []string) (paths []string) {
	for _, name := range names {
		paths = append(paths, x.paths[name]...)
	}
	return paths
}

// lintHiddenConfigs warns if a step's sources leave out a configuration file of a tool that it runs.
func (p *parser) lintHiddenConfigs(s *ci.Step, sc *script, x *configIndex) {
	if len(s.Sources) == 0 {
		return
	}
	for _, tool := range toolConfigs {
		at := slices.IndexFunc(sc.calls, func(c call) bool { return c.match(tool.commands) != "" })
		if at < 0 {
			continue
		}
		c := sc.calls[at]
		nearest := x.named(tool.nearest)
		every := x.named(tool.every)
		if c.has("-c", "--config", "--config-file", "--rcfile") {
			nearest = nil
		}
		if !p.affordPatterns(2*compileWork+2*len(nearest)+2*len(every), s.Sources...) {
			return
		}
		hidden := hiddenConfig(s.Sources, nearest, every)
		if hidden != "" {
			p.warnAt(c.at, codeHiddenConfig, "add it to sources, or add \"!"+hidden+"\" if the step does not need it",
				"step %s runs %s, but sources leaves out %s, so it can check less and still pass", writtenID(s), c.name, hidden)
		}
	}
}

// hiddenConfig returns a file above the sources that they neither select nor exclude, or "".
func hiddenConfig(sources ci.Filter, nearest, every []string) string {
	selects := glob.NewFilter(glob.Trees, sources).Match
	exclusions := slices.DeleteFunc(slices.Clone(sources), func(pattern string) bool { return !strings.HasPrefix(pattern, "!") })
	notExcluded := glob.NewFilter(glob.Trees, exclusions).Match
	if slices.ContainsFunc(nearest, selects) {
		nearest = nil
	}
	for _, file := range slices.Concat(nearest, every) {
		dir := path.Dir(file)
		below := func(pattern string) bool { return dir == "." || strings.HasPrefix(pattern, dir+"/") }
		if slices.ContainsFunc(sources, below) && !selects(file) && notExcluded(file) {
			return file
		}
	}
	return ""
}
