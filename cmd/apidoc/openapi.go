package main

import (
	"bytes"
	"encoding/json"

	"google.golang.org/protobuf/reflect/protoreflect"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

type object = map[string]any

// scalar is a type of the protobuf JSON mapping.
type scalar struct{ kind, format string }

var wellKnown = map[protoreflect.FullName]scalar{
	"google.protobuf.Timestamp": {"string", "date-time"},
	"google.protobuf.Duration":  {"string", "duration"},
	"google.protobuf.Empty":     {"object", ""},
}

// scalarOf returns the type of one value of a field, unless that is a message of ours.
func scalarOf(f protoreflect.FieldDescriptor) (scalar, bool) {
	switch f.Kind() {
	case protoreflect.MessageKind, protoreflect.GroupKind:
		s, ok := wellKnown[f.Message().FullName()]
		return s, ok
	case protoreflect.BoolKind:
		return scalar{"boolean", ""}, true
	case protoreflect.BytesKind:
		return scalar{"string", "byte"}, true
	case protoreflect.DoubleKind, protoreflect.FloatKind:
		return scalar{"number", "double"}, true
	case protoreflect.Int32Kind, protoreflect.Sint32Kind, protoreflect.Sfixed32Kind:
		return scalar{"integer", "int32"}, true
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind:
		return scalar{"integer", "int64"}, true
	case protoreflect.Int64Kind, protoreflect.Sint64Kind, protoreflect.Sfixed64Kind:
		return scalar{"string", "int64"}, true
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		return scalar{"string", "uint64"}, true
	default:
		return scalar{"string", ""}, true
	}
}

func (s scalar) schema() object {
	return with(object{"type": s.kind}, "format", s.format)
}

// with sets a key unless its text is empty.
func with(o object, key, text string) object {
	if text != "" {
		o[key] = text
	}
	return o
}

func ref(name string) object { return object{"$ref": "#/components/schemas/" + name} }

func messageRef(m protoreflect.MessageDescriptor) object {
	if s, ok := wellKnown[m.FullName()]; ok {
		return s.schema()
	}
	return ref(nameOf(m))
}

func enumValues(e protoreflect.EnumDescriptor) (names []string) {
	for i := range e.Values().Len() {
		names = append(names, string(e.Values().Get(i).Name()))
	}
	return names
}

func valueSchema(f protoreflect.FieldDescriptor) object {
	s, ok := scalarOf(f)
	if !ok {
		return messageRef(f.Message())
	}
	schema := s.schema()
	if f.Enum() != nil {
		schema["enum"] = enumValues(f.Enum())
	}
	return schema
}

func fieldSchema(f protoreflect.FieldDescriptor) object {
	schema, description := valueSchema(f), describeField(f)
	switch {
	case f.IsMap():
		schema = object{"type": "object", "additionalProperties": valueSchema(f.MapValue())}
	case f.IsList():
		schema = object{"type": "array", "items": schema}
	case schema["$ref"] != nil && description != "": // OpenAPI 3.0 ignores the siblings of $ref
		schema = object{"allOf": []object{schema}}
	}
	return with(schema, "description", description)
}

func messageSchema(m protoreflect.MessageDescriptor) object {
	properties := object{}
	for _, f := range fieldsOf(m) {
		properties[string(f.Name())] = fieldSchema(f)
	}
	return with(object{"type": "object", "properties": properties}, "description", comment(m))
}

func errorSchema() object {
	text := func(description string) object { return object{"type": "string", "description": description} }
	detail := object{"type": "object", "properties": object{
		"type":  text("slipway.v1.ErrorDetail"),
		"value": text("the detail in the protobuf encoding, as base64"),
		"debug": ref("ErrorDetail"),
	}}
	return object{"type": "object", "required": []string{"code"}, "properties": object{
		"code":    text("the Connect code, such as not_found"),
		"message": text("the cause and the remedy"),
		"details": object{"type": "array", "items": detail},
	}}
}

func operation(s service, m method) object {
	contentType := "application/json"
	if m.Streams {
		contentType = "application/connect+json"
	}
	content := func(d protoreflect.MessageDescriptor) object {
		return object{contentType: object{"schema": messageRef(d)}}
	}
	op := object{
		"operationId": string(s.Name()) + "_" + string(m.Name()),
		"summary":     m.Name(),
		"description": m.describe(),
		"tags":        []protoreflect.Name{s.Name()},
		"requestBody": object{"required": true, "content": content(m.Input())},
		"responses": object{
			"200":     object{"description": "Success", "content": content(m.Output())},
			"default": object{"$ref": "#/components/responses/Error"},
		},
	}
	if m.Permission == pb.Permission_PERMISSION_PUBLIC {
		op["security"] = []object{}
	}
	return op
}

// openAPI returns an OpenAPI 3.0 document, the version that most generators read.
func openAPI(a *api) ([]byte, error) {
	paths, schemas := object{}, object{"Error": errorSchema()}
	var tags []object
	for _, s := range a.services {
		tags = append(tags, with(object{"name": s.Name()}, "description", comment(s)))
		for _, m := range s.methods {
			paths[m.path] = object{"post": operation(s, m)}
		}
	}
	for _, m := range a.messages {
		schemas[nameOf(m)] = messageSchema(m)
	}
	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", " ")
	err := encoder.Encode(object{
		"openapi": "3.0.3",
		"info": object{
			"title": "Slipway", "version": "v1",
			"description": "Each call is a JSON POST. A response leaves out fields that are empty, false or 0, and a request may too.",
		},
		"servers":  []object{{"url": "/"}},
		"security": []object{{"token": []string{}}},
		"tags":     tags,
		"paths":    paths,
		"components": object{
			"schemas":         schemas,
			"securitySchemes": object{"token": object{"type": "http", "scheme": "bearer"}},
			"responses": object{
				"Error": object{"description": "An error", "content": object{"application/json": object{"schema": ref("Error")}}},
			},
		},
	})
	return out.Bytes(), err
}
