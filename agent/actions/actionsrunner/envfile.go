package actionsrunner

import (
	"fmt"
	"strings"
)

// parseEnvFile reads GITHUB_ENV, GITHUB_OUTPUT or GITHUB_STATE. Its errors quote no value.
func parseEnvFile(text string, store func(name, value string)) error {
	lines := strings.Split(strings.TrimPrefix(text, "\ufeff"), "\n")
	for i := 0; i < len(lines); i++ {
		line, number := strings.TrimSuffix(lines[i], "\r"), i+1
		name, value, isPair := strings.Cut(line, "=")
		if before, _, found := strings.Cut(name, "<<"); found {
			name, isPair = before, true
			delimiter := line[len(before)+len("<<"):]
			for i++; i < len(lines) && strings.TrimSuffix(lines[i], "\r") != delimiter; {
				i++
			}
			if delimiter == "" || i == len(lines) {
				return fmt.Errorf("line %d starts a multi-line value, but no line has its delimiter", number)
			}
			value = strings.Join(lines[number:i], "\n")
		}
		switch {
		case line == "":
		case !isPair || name == "":
			return fmt.Errorf("line %d is neither NAME=VALUE nor NAME<<DELIMITER", number)
		default:
			store(name, value)
		}
	}
	return nil
}
