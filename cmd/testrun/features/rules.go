package features

import (
	"fmt"
	"slices"
	"strings"
)

// Layer is a place in the import order. A package imports only packages of its own layer or a lower one.
type Layer int

// The layers, from the bottom up. StateLayer to APILayer are the coordinator's.
const (
	StdLayer Layer = iota // uses no third-party library
	LibraryLayer
	StateLayer // has only pure packages
	ClusterLayer
	RunsLayer
	RepositoriesLayer
	DeliveryLayer
	APILayer
	AgentLayer
	RootLayer // coordinator and agent, which wire their packages together
	CommandLayer
)

var layerNames = []string{"std", "library", "State", "Cluster", "Runs", "Repositories", "Delivery", "API", "agent", "root", "command"}

func (l Layer) String() string { return layerNames[l] }

func parseLayer(name string) (Layer, error) {
	i := slices.Index(layerNames, name)
	if i < 0 {
		return 0, fmt.Errorf("unknown layer %q: use one of %s", name, strings.Join(layerNames, ", "))
	}
	return Layer(i), nil
}

// Rules are a package's import rules. The top of features.txt describes each.
type Rules struct {
	Layer     Layer
	Pure      bool
	Helper    bool
	Generated bool
	Prefixed  bool
	Common    bool
	Visible   string
	May       []string
}

// RulesOf returns the rules of the package in a directory: those of its entry, or else the defaults.
func RulesOf(dir string) Rules {
	t := embedded()
	e, listed := t.exact[dir]
	if listed {
		return e.rules
	}
	return t.defaults(dir, t.of(dir))
}

func (t *table) defaults(dir, feature string) Rules {
	switch {
	case dir == "cmd/slipway-init":
		return Rules{Layer: CommandLayer}
	case below(dir, "cmd"):
		return Rules{Layer: CommandLayer, May: []string{"*"}}
	case below(dir, "coordinator"):
		return Rules{Layer: t.layers[feature]}
	case below(dir, "agent"):
		return Rules{Layer: AgentLayer}
	}
	return Rules{Layer: LibraryLayer, Common: below(dir, "shared/base")}
}

// set applies one attribute of the package in dir.
func (r *Rules) set(dir, attribute string) error {
	flags := map[string]*bool{
		"pure": &r.Pure, "helper": &r.Helper, "generated": &r.Generated,
		"prefixed": &r.Prefixed, "common": &r.Common,
	}
	key, value, _ := strings.Cut(attribute, "=")
	var err error
	switch {
	case flags[attribute] != nil:
		*flags[attribute] = true
	case attribute == "visible":
		r.Visible, _, _ = strings.Cut(dir, "/")
	case key == "visible":
		r.Visible = value
	case key == "layer":
		r.Layer, err = parseLayer(value)
	case key == "may":
		r.May = strings.Split(value, ",")
	default:
		err = fmt.Errorf("unknown attribute %q: use one from the top of the file, and put comments on their own lines", attribute)
	}
	return err
}

func below(name, dir string) bool { return name == dir || strings.HasPrefix(name, dir+"/") }
