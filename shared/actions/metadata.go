package actions

import (
	"fmt"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/spec"
)

// ReadMetadata decodes the action.yml of an action, with the rules and limits of a workflow's YAML.
// The result has the types of encoding/json, and int.
func ReadMetadata(src []byte, file string) (value any, _ error) {
	problems := spec.ReadDocument(src, file, func(d *spec.Document, root *yaml.Node) {
		if textSize(root) > maxText {
			d.Errorf(root, codeLimit, "", "with its aliases, the file has more than %d MiB of text", maxText>>20)
			return
		}
		value = plain(d, root)
	})
	if failures := problems.Errors(); len(failures) > 0 {
		return nil, fmt.Errorf("%v", failures[0])
	}
	return value, nil
}

func plain(d *spec.Document, n *yaml.Node) any {
	switch n.Kind {
	case yaml.MappingNode:
		members := object{}
		for _, pair := range d.Pairs(n, "") {
			members[pair.Key.Value] = plain(d, pair.Value)
		}
		return members
	case yaml.SequenceNode:
		items := []any{}
		for _, item := range d.Items(n, "") {
			items = append(items, plain(d, item))
		}
		return items
	default:
		return scalar(n)
	}
}
