package ci_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"strconv"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

// declared parses the reasons from the source file, so that none is missed.
func declared(t *testing.T) []ci.Reason {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), "runs_reason.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	var all []ci.Reason
	ast.Inspect(file, func(n ast.Node) bool {
		spec, ok := n.(*ast.ValueSpec)
		if !ok {
			return true
		}
		if typ, ok := spec.Type.(*ast.Ident); !ok || typ.Name != "Reason" {
			return true
		}
		for _, v := range spec.Values {
			text, err := strconv.Unquote(v.(*ast.BasicLit).Value)
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, ci.Reason(text))
		}
		return true
	})
	return all
}

func TestEveryReasonIsExplained(t *testing.T) {
	t.Parallel()
	all := declared(t)
	if len(all) < len(ci.Reasons) {
		t.Fatalf("only %d reasons were found in the source", len(all))
	}
	for _, r := range all {
		text := r.Explain()
		switch {
		case r == ci.ReasonNone && text != "":
			t.Errorf("no reason is explained as %q", text)
		case r == ci.ReasonNone:
		case r.Hint() == "" || !strings.Contains(text, ". "):
			t.Errorf("reason %s lacks what it means or what to do: %q", r, text)
		case strings.HasSuffix(text, "."):
			t.Errorf("reason %s: no full stop at the end: %q", r, text)
		}
	}
	if text := ci.Reason("unheard_of").Explain(); text != "" {
		t.Errorf("an unknown reason is explained as %q", text)
	}
}

func TestSizesForPeople(t *testing.T) {
	t.Parallel()
	for n, want := range map[int64]string{
		0: "0 B", 1023: "1023 B", 1024: "1.0 KiB", 150 << 20: "150 MiB", 2 << 30: "2.0 GiB", 5 << 50: "5120 TiB",
	} {
		if got := ci.Size(n); got != want {
			t.Errorf("Size(%d) = %q, want %q", n, got, want)
		}
	}
}
