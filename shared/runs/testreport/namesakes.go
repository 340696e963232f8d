package testreport

import (
	"hash/maphash"
	"strings"
)

// This file decides whether a name that a report repeats is a rerun or another test. JUnit has no
// mark for that. The name of a function is unique, so its repetition is a rerun. A title need not be.

// titledSuites has the default name of the outer suite of runners whose tests have titles.
var titledSuites = map[string]bool{"jest tests": true, "vitest tests": true, "Mocha Tests": true, "bun test": true, "rspec": true}

// titled reports whether the case's name is free text.
func (c *testCase) titled() bool {
	if c.in.name == "pytest" {
		return false
	}
	function := c.Name
	parameters := strings.IndexAny(function, "([")
	if parameters > 0 {
		function = function[:parameters]
	}
	// The name of a Kotlin function can have spaces. Gradle appends () to it.
	isMethod := c.Suite == c.in.name && strings.HasSuffix(c.Name, "()")
	isSentence := strings.Contains(function, " ") && !isMethod
	// The reporters of Jest and Mocha repeat a title as the class name.
	return c.node || c.in.titled || c.Name == c.Suite || isSentence
}

func identityOf(e *element, seed maphash.Seed) uint64 {
	var id struct{ class, name, file string }
	for _, a := range e.Attr {
		switch a.Name.Local {
		case "classname":
			id.class = a.Value
		case "name":
			id.name = a.Value
		case "file":
			id.file = a.Value
		}
	}
	return maphash.Comparable(seed, id)
}

type fullID struct {
	shown    testID
	identity uint64
}

// namesakes numbers the different tests that are shown with the same name.
type namesakes struct {
	count map[testID]int
	known map[fullID]int
}

// occurrence returns the Test.Occurrence of the next case.
func (n namesakes) occurrence(id fullID, titled bool) int {
	_, repeated := n.known[id]
	if titled || !repeated {
		n.known[id] = n.count[id.shown]
		n.count[id.shown]++
	}
	return n.known[id]
}
