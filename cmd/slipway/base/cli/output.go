package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
)

var outputs = []string{"table", "json", "yaml", "jsonl", "name"}

func (env *Env) checkOutput() error {
	if !slices.Contains(outputs, env.Output) {
		return Usagef("cannot print as %q: -o takes %s", env.Output, strings.Join(outputs, ", "))
	}
	return nil
}

// ToJSON renders a message with the field names of the proto files, every
// field present, on one line.
func ToJSON(m proto.Message) ([]byte, error) {
	raw, err := protojson.MarshalOptions{UseProtoNames: true, EmitUnpopulated: true}.Marshal(m)
	if err != nil {
		return nil, fmt.Errorf("cannot print the response: %w", err)
	}
	var out bytes.Buffer
	if err := json.Compact(&out, raw); err != nil { // protojson varies its blanks on purpose
		return nil, fmt.Errorf("cannot print the response: %w", err)
	}
	return out.Bytes(), nil
}

// Print shows one object: human prints the table form.
func (env *Env) Print(m proto.Message, name string, human func() error) error {
	switch env.Output {
	case "table":
		return human()
	case "name":
		_, err := fmt.Fprintln(env.Out, name)
		return err
	}
	raw, err := ToJSON(m)
	if err != nil {
		return err
	}
	return env.PrintRaw(env.responses.withOutcome(raw))
}

// PrintValue is print for what is no message of the API.
func (env *Env) PrintValue(v any, name string, human func() error) error {
	switch env.Output {
	case "table":
		return human()
	case "name":
		_, err := fmt.Fprintln(env.Out, name)
		return err
	}
	raw, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return env.PrintRaw(raw)
}

// PrintRaw prints JSON in the asked structured format.
func (env *Env) PrintRaw(raw []byte) error {
	switch env.Output {
	case "jsonl":
		_, err := fmt.Fprintf(env.Out, "%s\n", raw)
		return err
	case "yaml":
		var node yaml.Node // JSON is YAML: the order of the keys stays
		if err := yaml.Unmarshal(raw, &node); err != nil {
			return fmt.Errorf("cannot print as YAML: %w", err)
		}
		blockStyle(&node)
		text, err := yaml.Marshal(&node)
		if err != nil {
			return fmt.Errorf("cannot print as YAML: %w", err)
		}
		_, err = env.Out.Write(text)
		return err
	default:
		var out bytes.Buffer
		if err := json.Indent(&out, raw, "", "  "); err != nil {
			return fmt.Errorf("cannot print as JSON: %w", err)
		}
		out.WriteByte('\n')
		_, err := env.Out.Write(out.Bytes())
		return err
	}
}

func blockStyle(n *yaml.Node) {
	n.Style &^= yaml.FlowStyle | yaml.DoubleQuotedStyle
	for _, child := range n.Content {
		blockStyle(child)
	}
}

// PrintList shows a list: jsonl and name print a line an item, the others the
// whole message.
func PrintList[T proto.Message](env *Env, whole proto.Message, items []T, name func(T) string, human func() error) error {
	switch env.Output {
	case "jsonl":
		for _, item := range items {
			raw, err := ToJSON(item)
			if err != nil {
				return err
			}
			if err := env.PrintRaw(raw); err != nil {
				return err
			}
		}
		return nil
	case "name":
		for _, item := range items {
			if _, err := fmt.Fprintln(env.Out, name(item)); err != nil {
				return err
			}
		}
		return nil
	}
	return env.Print(whole, "", human)
}

// Style returns the colors to use on w.
func (env *Env) Style(w io.Writer) render.Style {
	return render.Style(!env.NoColor && os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb" && render.IsTerminal(w))
}
