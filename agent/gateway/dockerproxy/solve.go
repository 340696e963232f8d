package dockerproxy

import (
	"encoding/binary"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/slipway-ci/slipway/internal/runs/runimage"
)

// The fields of BuildKit's SolveRequest and SolveResponse. A StatusRequest has fieldRef too.
const (
	fieldRef           = 1
	fieldDefinition    = 2
	fieldExporter      = 3
	fieldExporterAttrs = 4
	fieldFrontend      = 6
	fieldFrontendAttrs = 7
	fieldSourcePolicy  = 12
	fieldExporters     = 13
	fieldType          = 1 // of an exporter
	fieldAttrs         = 2

	fieldExporterResponse = 1
)

// grpcHeader is the size of what precedes a message: a byte for compression, and the length.
const grpcHeader = 5

// defaultProvenance is what Buildx asks of every build whose user has not chosen attestations.
const defaultProvenance = "mode=min,inline-only=true"

// messageOf returns the message in the body of a unary gRPC call or of its response.
func messageOf(body []byte) []byte { return body[min(grpcHeader, len(body)):] }

// exportersOf returns those of a Solve call. Clients repeat the first one in the fields of older engines.
func exportersOf(call []byte) (found []exporter) {
	message := messageOf(call)
	for _, e := range fields(message, fieldExporters) {
		found = append(found, exporter{Type: textField(e, fieldType), Attrs: mapField(e, fieldAttrs)})
	}
	if len(found) == 0 {
		found = append(found, exporter{Type: textField(message, fieldExporter), Attrs: mapField(message, fieldExporterAttrs)})
	}
	return found
}

// solveNames returns the image names in a Solve call.
func solveNames(call []byte) (names []string) {
	for _, e := range exportersOf(call) {
		names = append(names, e.names()...)
	}
	return names
}

func solveOptions(call []byte) buildOptions {
	attrs := mapField(messageOf(call), fieldFrontendAttrs)
	options := buildOptions{exporters: exportersOf(call), pulls: attrs["image-resolve-mode"] == "pull"}
	for key, value := range attrs {
		options.attested = options.attested || (strings.HasPrefix(key, "attest:") && value != defaultProvenance)
	}
	return options
}

// withPlan returns a Solve call whose images get canonical names, and whose pinned bases are read by digest.
// Protobuf merges a field that a message repeats.
func withPlan(call []byte, plan *buildPlan) []byte {
	if !plan.needsCanonical() && len(plan.pins) == 0 {
		return call
	}
	message := slices.Clone(messageOf(call))
	if plan.needsCanonical() {
		message = withCanonicalNames(message)
	}
	if len(plan.pins) > 0 {
		message = appendField(message, fieldSourcePolicy, sourcePolicy(plan.pins))
	}
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message))), message...)
}

func withCanonicalNames(message []byte) (changed []byte) {
	entry := appendField(appendField(nil, 1, []byte(attrCanonical)), 2, []byte("true"))
	if (exporter{Type: textField(message, fieldExporter)}).isImage() {
		message = appendField(message, fieldExporterAttrs, entry)
	}
	for len(message) > 0 {
		number, _, n := protowire.ConsumeField(message)
		if n < 0 {
			return append(changed, message...) // the engine reports it
		}
		field := message[:n]
		value := []byte(textField(field, number))
		if number == fieldExporters && (exporter{Type: textField(value, fieldType)}).isImage() {
			field = appendField(nil, number, appendField(value, fieldAttrs, entry))
		}
		changed = append(changed, field...)
		message = message[n:]
	}
	return changed
}

// sourcePolicy encodes BuildKit's rules that convert each name to its digest. Engines before Docker 23 ignore them.
func sourcePolicy(pins map[string]string) []byte {
	const version, convert, exact = 1, 2, 1
	policy := appendNumber(nil, 1, version)
	for _, name := range slices.Sorted(maps.Keys(pins)) {
		source := "docker-image://" + runimage.FullName(name)
		selector := appendNumber(appendField(nil, 1, []byte(source)), 2, exact)
		update := appendField(nil, 1, []byte(source+"@"+runimage.Digest(pins[name])))
		rule := appendField(appendField(appendNumber(nil, 1, convert), 2, selector), 3, update)
		policy = appendField(policy, 2, rule)
	}
	return policy
}

func appendField(message []byte, number protowire.Number, value []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(message, number, protowire.BytesType), value)
}

func appendNumber(message []byte, number protowire.Number, value uint64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(message, number, protowire.VarintType), value)
}

// runsByItself reports whether a Solve call begins its build without further calls of the client.
func runsByItself(call []byte) bool {
	return textField(messageOf(call), fieldFrontend) != "" || len(fields(messageOf(call), fieldDefinition)) > 0
}

// solvedIDs returns the digests in the response to a Solve call. Which one is the image's ID depends on the image store.
func solvedIDs(response []byte) []string {
	attrs := mapField(messageOf(response), fieldExporterResponse)
	return slices.DeleteFunc([]string{attrs["containerimage.digest"], attrs["containerimage.config.digest"]}, func(id string) bool { return id == "" })
}

// textField returns a string field of a protobuf message, or "".
func textField(message []byte, number protowire.Number) string {
	found := fields(message, number)
	if len(found) == 0 {
		return ""
	}
	return string(found[len(found)-1])
}

// mapField returns a field of a protobuf message that maps strings to strings.
func mapField(message []byte, number protowire.Number) map[string]string {
	found := map[string]string{}
	for _, entry := range fields(message, number) {
		found[textField(entry, 1)] = textField(entry, 2)
	}
	return found
}

// fields returns the values of a length-delimited field of a protobuf message.
func fields(message []byte, want protowire.Number) (found [][]byte) {
	for len(message) > 0 {
		number, kind, n := protowire.ConsumeField(message)
		if n < 0 {
			return nil
		}
		if number == want && kind == protowire.BytesType {
			_, _, tag := protowire.ConsumeTag(message)
			value, _ := protowire.ConsumeBytes(message[tag:])
			found = append(found, value)
		}
		message = message[n:]
	}
	return found
}
