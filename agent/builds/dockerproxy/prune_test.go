package dockerproxy

import (
	"encoding/json"
	"testing"
)

func TestPruneSelection(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		noun, version, filters, object string
		selected, invalid              bool
	}{
		"old container":              {noun: "containers", filters: `{"until":["1h"]}`, object: `{"Created":1000}`, selected: true},
		"new network":                {noun: "networks", filters: `{"until":["1000"]}`, object: `{"Created":"2020-01-01T00:00:00Z"}`},
		"ingress network":            {noun: "networks", object: `{"Ingress":true}`},
		"missing label":              {noun: "containers", filters: `{"label":{"a=1":true}}`, object: `{"Labels":{"a":"2"}}`},
		"excluded label":             {noun: "containers", filters: `{"label!":["a"]}`, object: `{"Labels":{"a":"2"}}`},
		"named volume":               {noun: "volumes", version: "1.42", object: `{}`},
		"named volume in an old API": {noun: "volumes", version: "1.41", object: `{}`, selected: true},
		"named volume with all":      {noun: "volumes", version: "1.42", filters: `{"all":["true"]}`, object: `{}`, selected: true},
		"anonymous volume":           {noun: "volumes", version: "1.42", object: `{"Labels":{"com.docker.volume.anonymous":""}}`, selected: true},
		"volume with options":        {noun: "volumes", version: "1.41", object: `{"Options":{"type":"nfs"}}`},
		"unsupported filter":         {noun: "volumes", filters: `{"until":["1h"]}`, invalid: true},
		"invalid time":               {noun: "containers", filters: `{"until":["soon"]}`, invalid: true},
	} {
		t.Run(name, func(t *testing.T) {
			asked, err := parsePrune(tt.noun, tt.version, tt.filters)
			if (err != nil) != tt.invalid {
				t.Fatalf("error: %v", err)
			}
			if tt.invalid {
				return
			}
			var o listed
			err = json.Unmarshal([]byte(tt.object), &o)
			if err != nil {
				t.Fatal(err)
			}
			if asked.selects(&o) != tt.selected {
				t.Errorf("selected: want %v", tt.selected)
			}
		})
	}
}
