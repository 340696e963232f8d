package configdiff

import "strings"

// Split separates the changes that an approver should read from those that only identify the release:
// its name, commit and digest, and values in which only the commit differs.
func Split(changes []Change) (settings, identifiers []Change) {
	byKey := map[string]Change{}
	for _, c := range changes {
		byKey[c.Key] = c
	}
	for _, c := range changes {
		if identifies(c, byKey) {
			identifiers = append(identifiers, c)
		} else {
			settings = append(settings, c)
		}
	}
	return settings, identifiers
}

func identifies(c Change, byKey map[string]Change) bool {
	switch {
	case c.Key == "release":
		return true
	case c.To == nil:
		return false
	case c.Key == "commit":
		return true
	case c.From == nil:
		return false
	case c.Key == "image":
		// An image from another repository, or one that no new commit explains, is the change itself.
		return byKey["commit"].To != nil && imageName(*c.From) == imageName(*c.To)
	}
	commit := byKey["commit"]
	full := commit.From != nil && commit.To != nil && isCommit(*commit.From) && isCommit(*commit.To)
	return full && strings.ReplaceAll(*c.From, *commit.From, *commit.To) == *c.To
}

func imageName(image string) string {
	name, _, _ := strings.Cut(image, "sha256:")
	return name
}

func isCommit(text string) bool {
	return len(text) >= 40 && strings.Trim(text, "0123456789abcdef") == ""
}
