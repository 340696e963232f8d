package state

import (
	"errors"
	"fmt"

	"github.com/fxamacker/cbor/v2"

	"github.com/slipway-ci/slipway/shared/ci"
)

// codecCBOR is the first byte of a CBOR-encoded entry. A new encoding needs a new byte, and this one must always stay
// readable.
const codecCBOR = 1

// maxCommands limits the commands of one entry, so that a command's position fits beside the index in an audit key.
const maxCommands = 1 << 16

var (
	encMode = mustEnc()
	decMode = mustDec()
)

func mustEnc() cbor.EncMode {
	o := cbor.CoreDetEncOptions()
	o.Time = cbor.TimeRFC3339NanoUTC
	m, err := o.EncMode()
	if err != nil {
		panic(err)
	}
	return m
}

func mustDec() cbor.DecMode {
	m, err := cbor.DecOptions{
		DupMapKey: cbor.DupMapKeyEnforcedAPF,
		// The encoder accepts invalid UTF-8, so the decoder must too, or no node could start from that log or
		// snapshot.
		UTF8: cbor.UTF8DecodeInvalid,
		// An unknown field comes from a newer version. Ignoring it would make this member's state diverge.
		ExtraReturnErrors: cbor.ExtraDecErrorUnknownField,
		MaxArrayElements:  1 << 20,
		MaxMapPairs:       1 << 20,
	}.DecMode()
	if err != nil {
		panic(err)
	}
	return m
}

type wireEntry struct {
	Stamp    Stamp
	Commands []wireCommand
}

type packedEntry struct {
	Stamp    Stamp
	Commands []Packed
}

type wireCommand struct {
	Key   string `cbor:",omitempty"`
	Actor ci.Actor
	Op    string
	Data  cbor.RawMessage
}

// Packed is an encoded command, as stored in an entry.
type Packed = cbor.RawMessage

// Pack encodes a command for PackEntry.
func Pack(c Command) (Packed, error) {
	if c.Op == nil {
		return nil, errors.New("cannot encode a command without an op")
	}
	data, err := encMode.Marshal(c.Op)
	if err == nil {
		data, err = encMode.Marshal(wireCommand{Key: c.Key, Actor: c.Actor, Op: c.Op.Name(), Data: data})
	}
	if err != nil {
		return nil, fmt.Errorf("cannot encode op %s: %w", c.Op.Name(), err)
	}
	return data, nil
}

// Readable returns an error if a packed command cannot be decoded. Some values encode but do not decode, such as a
// list beyond the decoder's limit.
func Readable(p Packed) error {
	_, err := Unpack(p)
	return err
}

// Unpack returns the command that DecodeEntry would read from p.
func Unpack(p Packed) (Command, error) {
	var c wireCommand
	if err := decMode.Unmarshal(p, &c); err != nil {
		return Command{}, err
	}
	op, err := c.op()
	return Command{Key: c.Key, Actor: c.Actor, Op: op}, err
}

// SplitEntry returns the commands of an entry without decoding them.
func SplitEntry(data []byte) ([]Packed, error) {
	if len(data) == 0 || data[0] != codecCBOR {
		return nil, unreadable("it does not begin with a codec that this binary supports")
	}
	var e packedEntry
	if err := decMode.Unmarshal(data[1:], &e); err != nil {
		return nil, unreadable("%w", err)
	}
	return e.Commands, nil
}

// PackEntry encodes an entry for the log. The same entry always gives the same bytes.
func PackEntry(s Stamp, cmds []Packed) ([]byte, error) {
	if len(cmds) > maxCommands {
		return nil, fmt.Errorf("cannot encode an entry of %d commands, the limit is %d", len(cmds), maxCommands)
	}
	body, err := encMode.Marshal(packedEntry{s, cmds})
	if err != nil {
		return nil, fmt.Errorf("cannot encode entry: %w", err)
	}
	return append([]byte{codecCBOR}, body...), nil
}

// unreadable returns the error for an entry that a newer version wrote.
func unreadable(format string, args ...any) error {
	return ci.Errorf(ci.Unsupported, "cannot read an entry of the log: %w; a newer slipway wrote it: start that version, or a later one, here", fmt.Errorf(format, args...))
}

// DecodeEntry reads what EncodeEntry wrote. An unknown codec, op or field is an error, after which a node must halt.
func DecodeEntry(data []byte) (Entry, error) {
	if len(data) == 0 || data[0] != codecCBOR {
		return Entry{}, unreadable("it does not begin with a codec that this binary supports")
	}
	var w wireEntry
	if err := decMode.Unmarshal(data[1:], &w); err != nil {
		return Entry{}, unreadable("%w", err)
	}
	if len(w.Commands) > maxCommands {
		return Entry{}, fmt.Errorf("cannot decode an entry of %d commands, the limit is %d", len(w.Commands), maxCommands)
	}
	e := Entry{Stamp: w.Stamp, Commands: make([]Command, len(w.Commands))}
	for i, c := range w.Commands {
		op, err := c.op()
		if err != nil {
			return Entry{}, err
		}
		e.Commands[i] = Command{Key: c.Key, Actor: c.Actor, Op: op}
	}
	return e, nil
}

func (c *wireCommand) op() (Op, error) {
	op := newOp(c.Op)
	if op == nil {
		return nil, unreadable("this binary does not know the op %q", c.Op)
	}
	if err := decMode.Unmarshal(c.Data, op); err != nil {
		return nil, unreadable("op %s: %w", c.Op, err)
	}
	if l, ok := op.(*RaiseLevel); ok {
		if err := l.readable(); err != nil {
			return nil, err
		}
	}
	return op, nil
}
