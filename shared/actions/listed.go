package actions

import (
	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/spec"
)

// ListedEvents returns the events under the key on of a file that may be invalid otherwise. It returns nil if it cannot read them.
func ListedEvents(src []byte) (names []string) {
	// The compiler reports the problems.
	_ = spec.ReadDocument(src, "", func(d *spec.Document, root *yaml.Node) {
		for _, pair := range d.Pairs(root, "") {
			if pair.Key.Value != "on" {
				continue
			}
			items := pair.Value.Content
			switch pair.Value.Kind {
			case yaml.MappingNode:
				items = nil
				for _, event := range d.Pairs(pair.Value, "") {
					items = append(items, event.Key)
				}
			case yaml.ScalarNode:
				items = []*yaml.Node{pair.Value}
			default:
			}
			for _, item := range items {
				if item.Kind != yaml.ScalarNode || item.Value == "" {
					names = nil
					return
				}
				names = append(names, item.Value)
			}
		}
	})
	return names
}
