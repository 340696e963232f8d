package project

import (
	"fmt"
	"strings"
)

// maxNamedMembers is how many packages of a workspace a note names.
const maxNamedMembers = 10

// workspaceNote names the packages below the top of a workspace, whose manifests init did not
// search for the given needs. It returns "" if there are none.
func workspaceNote(s source, manifest, needs string) string {
	members := s.dirsWith(manifest)
	if len(members) == 0 {
		return ""
	}
	names := strings.Join(members[:min(len(members), maxNamedMembers)], ", ")
	if len(members) > maxNamedMembers {
		names += fmt.Sprintf(" and %d more", len(members)-maxNamedMembers)
	}
	return fmt.Sprintf("init looked for %s only at the top of the workspace, and did not examine %s; add what they need", needs, names)
}

func (t *Starter) noteWorkspace(s source, manifest, needs string) {
	note := workspaceNote(s, manifest, needs)
	if note != "" {
		t.Notes = append(t.Notes, note)
	}
}
