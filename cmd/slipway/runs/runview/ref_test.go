package runview

import "testing"

func TestParseRef(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]Ref{
		"r1":          {Run: "r1"},
		"r1/build":    {Run: "r1", Step: "build"},
		"r1/build#2":  {Run: "r1", Step: "build", Attempt: 2},
		"r1/a.b-c#10": {Run: "r1", Step: "a.b-c", Attempt: 10},
	} {
		got, err := ParseRef(text)
		if err != nil || got != want {
			t.Errorf("parseRef(%q) = %+v, %v; want %+v", text, got, err, want)
		}
		if got.String() != text {
			t.Errorf("%q comes back as %q", text, got.String())
		}
	}
	for _, text := range []string{"", "/", "r1/", "/build", "r1/build#", "r1/build#0", "r1/build#x", "r1/build#1x", "r1/#1"} {
		if ref, err := ParseRef(text); err == nil {
			t.Errorf("parseRef(%q) = %+v, want an error", text, ref)
		}
	}
	if _, err := ParseStepRef("r1"); err == nil {
		t.Error("parseStepRef takes a run without a step")
	}
}
