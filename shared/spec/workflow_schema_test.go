package spec

import (
	"bytes"
	"encoding/json"
	"go/ast"
	goparser "go/parser"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"go.yaml.in/yaml/v4"
)

// declaredKeySets returns the known keys of every keySet variable in the package, by its
// what. It reads the source, so that a new keySet cannot be forgotten.
func declaredKeySets(t *testing.T) map[string][]string {
	t.Helper()
	files, _ := filepath.Glob("*.go")
	fields := map[string]ast.Expr{} // by "VARIABLE.FIELD"
	for _, name := range files {
		file, err := goparser.ParseFile(token.NewFileSet(), name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(n ast.Node) bool {
			if decl, ok := n.(*ast.ValueSpec); ok && len(decl.Values) == 1 {
				name := decl.Names[0].Name
				fields[name] = decl.Values[0]
				if lit, ok := decl.Values[0].(*ast.CompositeLit); ok && isIdent(lit.Type, "keySet") {
					for _, e := range lit.Elts {
						fields[name+"."+e.(*ast.KeyValueExpr).Key.(*ast.Ident).Name] = e.(*ast.KeyValueExpr).Value
					}
				}
			}
			return true
		})
	}
	var text func(ast.Expr) string
	text = func(e ast.Expr) (s string) {
		switch e := e.(type) {
		case *ast.BasicLit:
			s, _ = strconv.Unquote(e.Value)
		case *ast.Ident:
			s = text(fields[e.Name])
		case *ast.SelectorExpr:
			s = text(fields[e.X.(*ast.Ident).Name+"."+e.Sel.Name])
		case *ast.CallExpr:
			for _, arg := range e.Args {
				s += " " + text(arg)
			}
		}
		return s
	}
	sets := map[string][]string{}
	for name, e := range fields {
		if variable, ok := strings.CutSuffix(name, ".what"); ok {
			sets[text(e)] = words(text(fields[variable+".known"]))
		}
	}
	return sets
}

func isIdent(e ast.Expr, name string) bool {
	id, ok := e.(*ast.Ident)
	return ok && id.Name == name
}

// titled collects the properties of each object of the schema that has a title.
func titled(v any, into map[string]map[string]any) {
	switch v := v.(type) {
	case map[string]any:
		if title, ok := v["title"].(string); ok {
			into[title], _ = v["properties"].(map[string]any)
		}
		titled(slices.Collect(maps.Values(v)), into)
	case []any:
		for _, e := range v {
			titled(e, into)
		}
	}
}

func TestSchemaHasTheParsersKeys(t *testing.T) {
	t.Parallel()
	objects := map[string]map[string]any{}
	for _, source := range [][]byte{Schema(), ServiceSchema(), PolicySchema()} {
		var schema any
		if err := json.Unmarshal(source, &schema); err != nil {
			t.Fatal(err)
		}
		titled(schema, objects)
	}
	sets := declaredKeySets(t)
	for what, keys := range sets {
		properties, ok := objects[what]
		if !ok {
			t.Errorf("shared/spec/schema.yaml: add this under definitions, with a line for each of %v, and refer to it with $ref:\n"+
				"  NAME:\n    title: %s\n    <<: *object\n    properties:\n      KEY: { description: TEXT, <<: *text }", keys, what)
			continue
		}
		for _, key := range keys {
			if property, _ := properties[key].(map[string]any); property["description"] == nil {
				t.Errorf("shared/spec/schema.yaml: add this to the properties of the object with the title %q:\n"+
					"      %s: { description: TEXT, <<: *text }  # or *texts, *boolean, *integer, *duration, *size, *values", what, key)
			}
		}
		for key := range properties {
			if !slices.Contains(keys, key) {
				t.Errorf("shared/spec/schema.yaml: remove %s from the object with the title %q: the parser does not accept it", key, what)
			}
		}
	}
	for title := range objects {
		if sets[title] == nil {
			t.Errorf("shared/spec/schema.yaml: no keySet has the what %q", title)
		}
	}
}

func TestSchemaValidatesFiles(t *testing.T) {
	t.Parallel()
	compiler := jsonschema.NewCompiler()
	doc, err := jsonschema.UnmarshalJSON(bytes.NewReader(Schema()))
	if err != nil || compiler.AddResource("workflow.json", doc) != nil {
		t.Fatal("cannot load the schema:", err)
	}
	schema := compiler.MustCompile("workflow.json")
	validate := func(src string) error {
		var file any
		if err := yaml.Load([]byte(src), &file); err != nil {
			t.Fatalf("%s\n%v", src, err)
		}
		return schema.Validate(file)
	}
	var valid []string
	for _, page := range referencePages {
		valid = append(valid, slices.DeleteFunc(docExamples(t, page), isServiceExample)...)
	}
	files, _ := filepath.Glob("testdata/*.yaml")
	for _, name := range files {
		if src, err := os.ReadFile(name); err != nil {
			t.Fatal(err)
		} else if w, _ := Parse(src, Options{}); w != nil {
			valid = append(valid, string(src))
		}
	}
	for _, src := range valid {
		if err := validate(src); err != nil {
			t.Errorf("shared/spec/schema.yaml refuses a valid workflow:\n%s\n%v", src, err)
		}
	}
	for _, keys := range []string{"imgae: a", "timeout: 30", "pull: sometimes", "cache: {path: a}", "resources: {gpu: 1}", "shards: many"} {
		if validate(oneStep(keys)) == nil {
			t.Errorf("the schema accepts %s", keys)
		}
	}
}
