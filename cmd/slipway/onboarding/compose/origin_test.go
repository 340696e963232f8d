package compose

import (
	"strings"
	"testing"
)

// In these tests git ignores .env and the override file. No output may have hunter2.
func TestOrigins(t *testing.T) {
	t.Setenv("FROM_SHELL", "hunter2")
	ignored := []string{".env", "A=hunter2\nB=hunter2\nWORDS='hunter2 x'\nDEBUG=false\nTAG=v3"}
	with := func(keys string, want ...string) conversion {
		return conversion{services: "\n  a: { " + keys + " }", files: ignored, want: want}
	}
	const refused = "no tracked file has the value of A"
	check(t, map[string]conversion{
		"an env_file":       with("image: a, env_file: .env", "A: shop-a B: shop-b", `DEBUG: 'false'`),
		"a part of a value": with("image: a, environment: { X: 'a${A}b', N: 1.50 }", "X: a${{ secrets.shop-a }}b", `'1.5'`),
		"a list":            with("image: a, environment: [A, 'X=$B', Z=z]", "Z: z secrets: A: shop-a X: shop-b"),
		"the shell":         with("image: a, environment: [FROM_SHELL]", "FROM_SHELL: shop-from-shell"),
		"a nested default":  with("image: a, environment: ['X=${ABSENT:-${A}}']", "X: shop-a"),
		"a default":         with("image: 'a:${TAG:-v3}'", "FROM a:v3"),
		"a command":         with("build: api, command: 'run ${A}x $WORDS'", `exec run "${SHOP_A}"x `),
		"a health check":    with("image: a, healthcheck: { test: 'check $A' }", `check "${SHOP_A}"`),
		"shell syntax":      with("build: api, command: [sh, -c, 'run $WORDS']", "the value of WORDS"),
		"an image":          with("image: 'a:$A'", refused),
		"a user":            with("image: a, user: $A", refused),
		"a mount point":     with("image: a, volumes: ['./data:/v/$A/']", refused),
		"a build argument":  with("build: { context: api, args: [A] }", refused),
		"a data directory":  with("image: postgres:17, environment: [PGDATA=/$A]", refused),
		"a value that ends with a backslash": {
			services: "\n  a: { build: api, command: 'run $A x' }",
			files:    []string{".env", `A=hunter2\`},
			want:     []string{"SHOP_ARGUMENT"},
		},
		"configs": {
			services: "\n  a: { image: a, configs: [x, z] }\nconfigs: { x: { content: 'a $A' }, z: { environment: B } }",
			files:    ignored,
			want:     []string{"secret: shop-x", "secret: shop-z"},
		},
		"a tracked example": {
			services: "\n  a: { image: 'a:$TAG', env_file: .env }",
			files:    append([]string{".env.example", "A=sample\nTAG=v3"}, ignored...),
			want:     []string{"FROM a:v3", "TAG: v3", "A: shop-a"},
		},
		"a tracked env_file that interpolates": {
			services: "\n  a: { image: a, env_file: settings }",
			files:    append([]string{"settings", "X=a${A}\nZ=z"}, ignored...),
			want:     []string{"Z: z secrets: X: shop-x"},
		},
		"an included project": {
			services: " {}\ninclude: [sub/b.yml]",
			files:    []string{"sub/b.yml", "services: { b: { image: b, environment: [X=$A, Z=z] } }", "sub/.env", "A=hunter2"},
			want:     []string{"Z: z secrets: X: shop-a"},
		},
		"variables in an ignored override": {
			services: "\n  a: { image: a }",
			files:    []string{"compose.override.yaml", "services: { a: { environment: { X: hunter2, PIN: 4711 } } }"},
			want:     []string{"PIN: shop-pin X: shop-x"},
		},
		"a command in an ignored override": {
			services: "\n  a: { build: api }",
			files:    []string{"compose.override.yaml", "services: { a: { command: run hunter2 } }"},
			want:     []string{"a Compose file that git ignores"},
		},
		"carriage returns": {
			services: "\n  a: { image: a }",
			files:    []string{".env", "A=b\rB=hunter2\r"},
			want:     []string{"carriage return"},
		},
		"settings that equal a password": with(
			"image: a, environment: { TOKEN: 100000, LIMIT: 100000000, SECRET: replace-me, URL: replace-me }",
			`LIMIT: '100000000' URL: replace-me`),
	})
}

// FuzzUnmark checks that a marked value stays private however the string is split.
func FuzzUnmark(f *testing.F) {
	f.Add("a:b", "c::d:", ":e")
	f.Fuzz(func(t *testing.T, before, value, after string) {
		if strings.Contains(before+value+after, markName[:1]) {
			return
		}
		var texts []string
		private := ""
		for _, part := range unmark(strings.Split(before+markName+"A"+markValue+value+markEnd+after, ":")...) {
			texts = append(texts, part.text)
			for _, s := range part.spans {
				private += part.text[s.start:s.end]
			}
		}
		if strings.Join(texts, ":") != before+value+after || private != strings.ReplaceAll(value, ":", "") {
			t.Errorf("got %q with the private text %q", texts, private)
		}
	})
}
