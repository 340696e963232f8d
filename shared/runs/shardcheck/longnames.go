package shardcheck

import "strings"

// longPrefix is a little less than the bytes that the parser keeps of a test's name.
const longPrefix = 500

// longNames indexes the tests whose names a parsed report has only the beginning of. pytest puts complete parameters in a name.
type longNames map[string][]int

func (m *Matcher) longNames(shardOf []int, shard int) longNames {
	long := longNames{}
	for i, name := range m.names {
		function, _, _ := strings.Cut(name, "[")
		separator := strings.LastIndex(function, "::")
		if separator >= 0 {
			name = name[separator+len("::"):]
		}
		if shardOf[i] == shard && len(name) >= longPrefix {
			long[name[:longPrefix]] = append(long[name[:longPrefix]], i)
		}
	}
	return long
}

// take returns a test for a long name, and each test only once. Names with the same beginning are thus compared by their number.
func (l longNames) take(name string) (test int, ok bool) {
	prefix := name[:min(len(name), longPrefix)]
	tests := l[prefix]
	if len(tests) == 0 {
		return 0, false
	}
	l[prefix] = tests[1:]
	return tests[0], true
}
