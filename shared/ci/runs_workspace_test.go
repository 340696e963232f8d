package ci

import "testing"

// Debug runs store the plan, and nodes of 0.8.0 exchange it, in this form.
func TestWorkspacePlanKeepsItsEncoding(t *testing.T) {
	t.Parallel()
	const stored = `{"Time":"2027-01-02T03:04:05Z","Foreign":{"v":"protected"},"CheckedWorkflow":"w",` +
		`"Earlier":{"Run":"r","Name":"ci#1","Attempt":"a","Trust":"protected","Files":{"Result":{"Version":"v"},"Step":"s"}},` +
		`"Clean":"c","Conditions":{"k":"v"},"Platform":"linux/arm64","Pool":"p","Keep":true}`
	plan, err := (&Inheritance{Workspace: []byte(stored)}).WorkspacePlan()
	if err != nil || string(plan.Encode()) != stored {
		t.Errorf("encoded again as %s: %v", plan.Encode(), err)
	}
}

func TestWorkspacePlanThatDoesNotDecode(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		left  *Inheritance
		fails bool
	}{
		"no inheritance": {},
		"no plan":        {left: &Inheritance{}},
		"truncated":      {left: &Inheritance{Workspace: []byte(`{"Keep":true`)}, fails: true},
		"wrong type":     {left: &Inheritance{Workspace: []byte(`{"Keep":true,"Clean":1}`)}, fails: true},
	} {
		plan, err := c.left.WorkspacePlan()
		if (err != nil) != c.fails || plan.Keep {
			t.Errorf("%s: %+v, %v", name, plan, err)
		}
	}
}
