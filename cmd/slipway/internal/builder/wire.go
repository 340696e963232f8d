package builder

import (
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

// fields is a decoded Protocol Buffers message. The BuildKit module is too large to import for
// its few small messages.
type fields struct {
	bytes   map[protowire.Number][][]byte
	numbers map[protowire.Number]uint64
}

// decode reads a message up to its end or its first malformed field.
func decode(data []byte) fields {
	f := fields{map[protowire.Number][][]byte{}, map[protowire.Number]uint64{}}
	for len(data) > 0 {
		number, kind, size := protowire.ConsumeField(data)
		if size < 0 {
			break
		}
		_, _, tagSize := protowire.ConsumeTag(data)
		switch kind {
		case protowire.BytesType:
			value, _ := protowire.ConsumeBytes(data[tagSize:])
			f.bytes[number] = append(f.bytes[number], value)
		case protowire.VarintType:
			f.numbers[number], _ = protowire.ConsumeVarint(data[tagSize:])
		default:
		}
		data = data[size:]
	}
	return f
}

func (f fields) text(number protowire.Number) string {
	if values := f.bytes[number]; len(values) > 0 {
		return string(values[len(values)-1])
	}
	return ""
}

// time returns a google.protobuf.Timestamp, or the zero time.
func (f fields) time(number protowire.Number) time.Time {
	if len(f.bytes[number]) == 0 {
		return time.Time{}
	}
	stamp := decode(f.bytes[number][0])
	return time.Unix(int64(stamp.numbers[1]), int64(stamp.numbers[2]))
}

// encode returns a message whose fields 1, 2 and so on are values.
func encode(values ...string) (data []byte) {
	for i, value := range values {
		data = protowire.AppendString(protowire.AppendTag(data, protowire.Number(i+1), protowire.BytesType), value)
	}
	return data
}
