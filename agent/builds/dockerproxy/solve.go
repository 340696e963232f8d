package dockerproxy

import (
	"encoding/binary"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/slipway-ci/slipway/shared/runs/runimage"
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

// The fields of the SolveRequest in bridgeService.
const (
	fieldBridgeFrontend = 2
	fieldBridgeOptions  = 3
)

// grpcHeader is the size of what precedes a message: a byte for compression, and the length.
const grpcHeader = 5

// defaultProvenance is what Buildx asks of every build whose user has not chosen attestations.
const defaultProvenance = "mode=min,inline-only=true"

// messageOf returns the message in the body of a unary gRPC call or of its response.
func messageOf(body []byte) []byte { return body[min(grpcHeader, len(body)):] }

// messageSplitter passes on each message of a gRPC stream.
type messageSplitter struct {
	each    func(message []byte)
	pending []byte
}

// Write implements io.Writer.
func (s *messageSplitter) Write(b []byte) (int, error) {
	s.pending = append(s.pending, b...)
	for len(s.pending) >= grpcHeader {
		end := grpcHeader + int(binary.BigEndian.Uint32(s.pending[1:]))
		if len(s.pending) < end {
			break
		}
		s.each(s.pending[grpcHeader:end])
		s.pending = s.pending[end:]
	}
	return len(b), nil
}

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

// withPlan returns a Solve call whose images get canonical names, and whose bases are the run's images.
func withPlan(call []byte, plan *buildPlan) []byte {
	if plan.needsCanonical() {
		call = framed(withCanonicalNames(slices.Clone(messageOf(call))))
	}
	policy := sourcePolicy(plan)
	if len(policy) > 0 {
		call = framed(appendField(slices.Clone(messageOf(call)), fieldSourcePolicy, policy))
	}
	return withPins(call, fieldFrontend, fieldFrontendAttrs, plan.pins)
}

func framed(message []byte) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message))), message...)
}

func mapEntry(key, value string) []byte {
	return appendField(appendField(nil, 1, []byte(key)), 2, []byte(value))
}

// withCanonicalNames relies on protobuf, which merges a field that a message repeats.
func withCanonicalNames(message []byte) (changed []byte) {
	entry := mapEntry(attrCanonical, "true")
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

// withPins gives the frontend of a call a named context for each pinned name. The client's own come later, and therefore win.
// Frontends before version 1.4 ignore them.
func withPins(call []byte, frontend, options protowire.Number, pins map[string]string) []byte {
	if len(pins) == 0 || textField(messageOf(call), frontend) == "" {
		return call
	}
	var contexts []byte
	for _, name := range slices.Sorted(maps.Keys(pins)) {
		key := strings.TrimSuffix(name, ":latest")
		if strings.ContainsAny(key, "/:") { // any other could be a stage, which a context replaces
			contexts = appendField(contexts, options, mapEntry("context:"+key, "docker-image://"+name+"@"+runimage.Digest(pins[name])))
		}
	}
	return framed(append(contexts, messageOf(call)...))
}

func appendField(message []byte, number protowire.Number, value []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(message, number, protowire.BytesType), value)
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
