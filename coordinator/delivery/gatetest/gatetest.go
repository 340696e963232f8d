// Package gatetest lets a table test prove that it covers every gate.
package gatetest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

// Declared returns the constants of type policy.Gate, from their source. A gate belongs to
// promotions unless the comment of its block names pull requests. Its own comment can add those.
func Declared(t *testing.T) (ofPromotions, ofPulls []policy.Gate) {
	t.Helper()
	_, self, _, _ := runtime.Caller(0)
	names, _ := filepath.Glob(filepath.Join(filepath.Dir(self), "../../../shared/delivery/policy/*.go")) // the pattern is valid
	for _, name := range names {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		for _, decl := range file.Decls {
			block, ok := decl.(*ast.GenDecl)
			if !ok || block.Tok != token.CONST {
				continue
			}
			onlyPulls := strings.Contains(block.Doc.Text(), "of a pull request")
			for _, spec := range block.Specs {
				constant := spec.(*ast.ValueSpec)
				kind, ok := constant.Type.(*ast.Ident)
				if !ok || kind.Name != "Gate" {
					continue
				}
				value, _ := strconv.Unquote(constant.Values[0].(*ast.BasicLit).Value) // it compiles
				if !onlyPulls {
					ofPromotions = append(ofPromotions, policy.Gate(value))
				}
				if onlyPulls || strings.Contains(constant.Doc.Text(), "of a pull request") {
					ofPulls = append(ofPulls, policy.Gate(value))
				}
			}
		}
	}
	if len(ofPromotions) == 0 || len(ofPulls) == 0 {
		t.Fatal("cannot find the gates in the source of shared/delivery/policy")
	}
	return ofPromotions, ofPulls
}

// WantClosed checks that a verdict has an unmet condition of a gate, which says a text and who or what clears it.
func WantClosed(t *testing.T, v policy.Verdict, gate policy.Gate, says string) {
	t.Helper()
	for _, c := range v.Unmet() {
		clearable := c.Remedy != "" || !c.Changes.IsZero()
		if c.Gate == gate && c.Why != "" && strings.Contains(c.Why, says) && clearable {
			return
		}
	}
	t.Errorf("gate %s is not closed with %q and a remedy: %+v", gate, says, v.Conditions)
}
