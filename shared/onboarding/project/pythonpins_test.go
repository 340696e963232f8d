package project

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// flaskRecipe returns the recipe of a Flask application with one more file.
func flaskRecipe(file, text string) *Recipe {
	fsys := fstest.MapFS{"app.py": {Data: []byte("app = Flask(__name__)")}, "requirements.txt": {}, ".env.example": {}}
	fsys[file] = &fstest.MapFile{Data: []byte(text)}
	return Inspect(fsys, slices.Collect(maps.Keys(fsys)), nil, Options{}).Recipe
}

func TestPythonSuitsPinnedPackages(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ file, text, want string }{
		"current pin":         {"requirements.txt", "numpy==2.2.1", "3.13"},
		"lower bound":         {"requirements.txt", "numpy>=1.20\n# numpy==1.20", "3.13"},
		"strictest pin":       {"requirements.txt", "Pillow==10.1.0\npsycopg2-binary==2.9.5", "3.11"},
		"lock file":           {"poetry.lock", "name = \"pandas\"\nversion = \"1.4.2\"", "3.10"},
		"one for each Python": {"uv.lock", "name = \"numpy\"\nversion = \"1.24.4\"\nname = \"numpy\"\nversion = \"2.2.0\"", "3.13"},
		"Pipenv":              {"Pipfile.lock", `{"default": {"numpy": {"hashes": [], "version": "==1.26.4"}}}`, "3.12"},
		"stated requirement":  {"pyproject.toml", "requires-python = \">=3.13\"\ndependencies = [\"numpy==1.26.4\"]", "3.13"},
	} {
		t.Run(name, func(t *testing.T) {
			got := flaskRecipe(c.file, c.text).Toolchain
			if got != "python:"+c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

func TestLoadedEnvSampleGetsANote(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]bool{`load_dotenv(".env.example")`: true, `load_dotenv()`: false} {
		notes := strings.Join(flaskRecipe("config.py", text).IgnoreNotes, "\n")
		if strings.Contains(notes, "add the line !.env.example") != want {
			t.Errorf("%s: %q", text, notes)
		}
	}
}
