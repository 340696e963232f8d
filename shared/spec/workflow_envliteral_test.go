package spec

import (
	"fmt"
	"strings"
	"testing"
)

// Spellings that GitHub Actions and shells accept get a message that names Slipway's.
func TestHintsForPortedWorkflows(t *testing.T) {
	for keys, want := range map[string]string{
		`env: { PATH: "bin:$PATH" }`:                          "$PATH in the variable PATH is not expanded",
		`env: { CFLAGS: "${CFLAGS} -O2" }`:                    "$CFLAGS in the variable CFLAGS is not expanded",
		`env: ["OUT=$SLIPWAY_WORKSPACE/out"]`:                 "$SLIPWAY_WORKSPACE in the variable OUT is not expanded",
		`env: { A: "-rpath $ORIGIN", B: "${{ run.sha }}$" }`:  "",
		`cache: { path: c, key: "${{ hashFiles('a') }}" }`:    "did you mean hash?",
		`cache: { path: c, key: k, restore-keys: k }`:         "did you mean restore?",
		`env: { A: "${{ format('go{0}', run.short_sha) }}" }`: "join strings with +",
	} {
		_, problems := Parse([]byte(`steps: [{ id: s, image: "i:1", timeout: 1m, run: x, `+keys+` }]`), Options{})
		if got := fmt.Sprintf("%+v", problems); (want == "") != (len(problems) == 0) || !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %q", keys, got, want)
		}
	}
}

func TestOwnVariablesAreNotExpanded(t *testing.T) {
	for name, c := range map[string]struct{ env, step, want string }{
		"of the workflow": {`{ A: "${B}/x", B: b }`, `env: { C: c }`, "$B in the variable A"},
		"of a step":       {`{ A: "build -t $B" }`, `env: { B: b }`, "$B in the variable A"},
		"used by a step":  {`{ B: b }`, `env: { A: $B }`, "$B in the variable A"},
		"secret":          {`{ A: "Bearer $TOKEN" }`, `secrets: [TOKEN]`, "$TOKEN in the variable A"},
		"password":        {`{ A: "pa$Bword" }`, `env: { B: b }`, ""},
	} {
		t.Run(name, func(t *testing.T) {
			_, problems := Parse([]byte("env: "+c.env+"\nsteps: [{ image: 'i:1', timeout: 1m, run: x, "+c.step+" }]"), Options{})
			if (c.want == "") != (len(problems) == 0) || !strings.Contains(fmt.Sprint(problems), c.want) {
				t.Errorf("got %v, want %q", problems, c.want)
			}
		})
	}
}
