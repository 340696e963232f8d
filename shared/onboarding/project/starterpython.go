package project

import (
	"path"
	"regexp"
	"slices"
	"strings"
)

var (
	pythonTestFile = regexp.MustCompile(`(^|/)(test[^/]*|[^/]*_tests?)\.py$`)
	pythonTestCase = regexp.MustCompile(`(?m)^\s*(async )?def test`)
	// testRequirements matches names such as requirements-dev.txt, test_requirements.txt and requirements/local.txt.
	testRequirements = regexp.MustCompile(`^(requirements[/._-](dev|development|tests?|testing|local)|(dev|tests?)[/_-]requirements)\.txt$`)
	testGroup        = regexp.MustCompile(`(?m)^(dev|tests?|testing)\s*=`)
)

func pythonStarter(s source) *Starter {
	manifest := pythonManifest(s)
	version, origin := pythonVersion(s, manifest)
	t := &Starter{Image: "python:" + version}
	t.note("Python %s, %s", version, origin)
	t.cache("XDG_CACHE_HOME", StarterCache{Name: "python"})
	if s.hasDir("src") {
		t.Env = append(t.Env, "PYTHONPATH: src")
	}
	t.installPython(s)
	for _, name := range s.testFiles(testRequirements, nil) {
		manifest += "\n" + s.read(name)
	}

	config := s.read("pyproject.toml") + s.read("pytest.ini") + s.read("setup.cfg") + s.read("tox.ini")
	namesFiles := strings.Contains(config, "python_files")
	files := s.testFiles(pythonTestFile, pythonTestCase)
	t.HasTests = len(files) > 0 || namesFiles
	manage := s.match("manage.py */manage.py")
	django := djangoSettings.MatchString(s.read(manage))
	if django {
		t.django(s, manage, manifest)
	}
	t.noteServers(manifest)
	if django && !requires(s, manifest, "pytest-django") {
		t.Test = strings.TrimPrefix("cd "+path.Dir(manage)+" && python manage.py test", "cd . && ")
		return t
	}
	t.run("python -m pip install pytest")
	t.Test = "python -m pytest"
	if django && len(s.testFiles(pytestConfig, pytestSettings)) == 0 { // pytest-django skips Django's tests without settings
		t.Test += " --ds=" + submatch(djangoModule, s.read(manage))
		if path.Dir(manage) != "." {
			t.Test = "PYTHONPATH=" + path.Dir(manage) + " " + t.Test
		}
	}
	if !namesFiles && slices.ContainsFunc(files, func(name string) bool { return !pythonTest.MatchString(name) }) {
		t.Test += " -o 'python_files=test*.py *_test.py *_tests.py'"
	}
	return t
}

// testGroups returns the keys for tests in a table of pyproject.toml, each after the flag.
func testGroups(pyproject, table, flag string) (flags string) {
	_, text, _ := strings.Cut("\n"+pyproject, "\n["+table+"]")
	text, _, _ = strings.Cut(text, "\n[")
	for _, m := range testGroup.FindAllStringSubmatch(text, -1) {
		flags += " " + flag + " " + m[1]
	}
	return flags
}

func (t *Starter) installPython(s source) {
	pyproject := s.read("pyproject.toml")
	extras := testGroups(pyproject, "project.optional-dependencies", "--extra")
	groups := testGroups(pyproject, "dependency-groups", "--group")
	isPackage := s.has("setup.py") || strings.Contains(pyproject, "[build-system]")
	manager := pythonManager(s)
	if manager != pipManager && manager != "" {
		t.run("pip install " + strings.Fields(manager)[0])
	}
	t.run("python -m venv /tmp/venv", ". /tmp/venv/bin/activate")
	switch manager {
	case uvManager:
		t.run("uv sync --active --python /tmp/venv/bin/python --frozen --inexact --all-packages" + extras + groups)
	case poetryManager:
		t.run("poetry install --no-root --all-groups" + strings.ReplaceAll(extras, "--extra", "--extras"))
		if pythonScripts.MatchString(pyproject) {
			t.run("poetry install --only-root")
		}
	case pipManager:
		t.run("pip install -r requirements.txt")
	case pipenvManager:
		if !s.has("Pipfile.lock") {
			t.run("pipenv lock")
		}
		t.run("pipenv requirements --dev >/tmp/requirements.txt", "pip install -r /tmp/requirements.txt")
	case pdmManager:
		t.run("pdm export --no-hashes -o /tmp/requirements.txt", "pip install -r /tmp/requirements.txt")
	case pyprojectManager:
		if strings.Contains(pyproject, "[project]") {
			t.run("uv pip install -r pyproject.toml" + extras + groups)
		}
	}
	if isPackage && (manager == pyprojectManager || manager == "") {
		t.run("pip install -e .")
	}
	for _, name := range s.testFiles(testRequirements, nil) {
		t.run("pip install -r " + name)
	}
}

var (
	djangoSettingsFile = regexp.MustCompile(`(^|/)settings(/\w+)?\.py$`)
	djangoModule       = regexp.MustCompile(`DJANGO_SETTINGS_MODULE["'],\s*["']([\w.]+)`)
	pytestConfig       = regexp.MustCompile(`^(pyproject\.toml|\.?pytest\.(ini|toml)|setup\.cfg|tox\.ini)$|conftest\.py$`)
	pytestSettings     = regexp.MustCompile(`DJANGO_SETTINGS_MODULE|--ds\b|settings\.configure`)
	readsDatabaseURL   = regexp.MustCompile(`DATABASE_URL|dj_database_url|env\.db(_url)?\(`)
)

func (t *Starter) django(s source, manage, manifest string) {
	t.Env = append(t.Env, "SECRET_KEY: only-for-the-tests", "DJANGO_SECRET_KEY: only-for-the-tests")
	if requires(s, manifest, `psycopg[\w-]*`) && len(s.testFiles(djangoSettingsFile, readsDatabaseURL)) > 0 {
		t.postgres()
	}
	t.assets(s)
	if requires(s, manifest, "whitenoise") { // pages do not render without its manifest
		t.run("python " + manage + " collectstatic --noinput")
	}
}
