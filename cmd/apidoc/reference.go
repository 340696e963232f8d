package main

import (
	"bytes"
	"cmp"
	"fmt"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
)

const referenceHead = `# API methods and messages

<!-- Generated from proto/slipway/v1 by "make proto". Do not edit. -->

A call is a JSON POST to ` + "`$URL/slipway.v1.SERVICE/METHOD`" + `. [HTTP API](api.md) explains tokens, paging and errors, with examples.
A response leaves out fields that are empty, false or 0. In JSON, int64 and uint64 are strings, bytes are base64, and a time is RFC 3339.

`

// reference returns the Markdown page.
func reference(a *api) []byte {
	out := bytes.NewBufferString(referenceHead)
	var links []string
	for _, s := range a.services {
		links = append(links, link(s))
	}
	fmt.Fprintf(out, "%s\n\n## Services\n", strings.Join(links, ",\n"))
	for _, s := range a.services {
		heading(out, s)
		out.WriteString("| Method | Request and response | Description |\n|---|---|---|\n")
		for _, m := range s.methods {
			fmt.Fprintf(out, "| `%s` | %s<br>%s | %s |\n", m.Name(), messageLink(m.Input()), messageLink(m.Output()), escape(m.describe()))
		}
	}
	out.WriteString("\n## Messages\n")
	for _, m := range a.messages {
		if m.Fields().Len() == 0 {
			continue
		}
		heading(out, m)
		out.WriteString("| Field | Type | Description |\n|---|---|---|\n")
		for _, f := range fieldsOf(m) {
			fmt.Fprintf(out, "| `%s` | %s | %s |\n", f.Name(), fieldType(f), escape(describeField(f)))
		}
	}
	return out.Bytes()
}

func heading(out *bytes.Buffer, d protoreflect.Descriptor) {
	fmt.Fprintf(out, "\n### %s\n\n", nameOf(d))
	if text := comment(d); text != "" {
		fmt.Fprintf(out, "%s\n\n", escape(text))
	}
}

func link(d protoreflect.Descriptor) string {
	return fmt.Sprintf("[%s](#%s)", nameOf(d), strings.ToLower(strings.ReplaceAll(nameOf(d), ".", "")))
}

func messageLink(m protoreflect.MessageDescriptor) string {
	if m.Fields().Len() == 0 {
		return "`{}`"
	}
	return link(m)
}

func fieldType(f protoreflect.FieldDescriptor) string {
	switch {
	case f.IsMap():
		return "map of " + valueType(f.MapValue())
	case f.IsList():
		return "list of " + valueType(f)
	}
	return valueType(f)
}

func valueType(f protoreflect.FieldDescriptor) string {
	s, isScalar := scalarOf(f)
	switch {
	case !isScalar:
		return messageLink(f.Message())
	case f.Enum() != nil:
		return "`" + strings.Join(enumValues(f.Enum()), "`, `") + "`"
	case f.Message() != nil:
		return cmp.Or(s.format, s.kind)
	}
	return f.Kind().String()
}

// escape keeps a comment from ending a table cell or starting an HTML tag.
func escape(text string) string {
	parts := strings.Split(strings.ReplaceAll(text, "|", `\|`), "`")
	for i := 0; i < len(parts); i += 2 { // the odd parts are code
		parts[i] = strings.NewReplacer("<", "&lt;", "*", `\*`).Replace(parts[i])
	}
	return strings.Join(parts, "`")
}
