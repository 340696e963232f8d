package supervisor

import (
	"bytes"
	"encoding/json"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/agent/identity/mask"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
)

// maskSink masks a step's output on its way from the runtime to the log.
//
// The log stores one cursor with each batch. maskSink appends the state of its two streams to
// that cursor, so that a restarted agent also masks a secret that straddles the restart.
type maskSink struct {
	to      runtime.Sink
	masker  *mask.Masker
	streams [2]*mask.Stream // stdout, stderr
	at      runtime.Cursor  // the runtime's cursor after the last record received
	last    time.Time       // of that record

	text  []byte // holds the data of batch
	batch []runtime.Record
}

// stateMark separates the runtime's cursor from the state of the streams.
const stateMark = " mask="

// newMaskSink continues from a cursor of the log.
func newMaskSink(to runtime.Sink, masker *mask.Masker, cursor runtime.Cursor) *maskSink {
	at, stored, _ := strings.Cut(string(cursor), stateMark)
	var states [2]mask.State
	_ = json.Unmarshal([]byte(stored), &states) // without a state, nothing was held back
	return &maskSink{
		to: to, masker: masker, at: runtime.Cursor(at), last: time.Now(),
		streams: [2]*mask.Stream{masker.Resume(states[0]), masker.Resume(states[1])},
	}
}

// Write implements runtime.Sink. After an error the sink must not be used again.
func (s *maskSink) Write(batch ...runtime.Record) error {
	for _, r := range batch {
		s.last = r.Time
		if r.Gap {
			s.release()
			r.Data, r.Cursor = []byte(s.masker.String(string(r.Data))), ""
			s.batch = append(s.batch, r)
			continue
		}
		stream, from := s.streams[0], len(s.text)
		if r.Stderr {
			stream = s.streams[1]
		}
		s.text = stream.Write(s.text, r.Data)
		if !r.Partial {
			s.text = stream.Write(s.text, []byte{'\n'})
		}
		s.add(s.text[from:], r.Stderr)
	}
	s.at = batch[len(batch)-1].Cursor
	return s.send()
}

// flush writes what is held back, once the output has ended.
func (s *maskSink) flush() error {
	s.release()
	return s.send()
}

func (s *maskSink) release() {
	for i, stream := range s.streams {
		s.add(stream.Flush(nil), i == 1)
	}
}

// add splits masked output into records.
func (s *maskSink) add(text []byte, stderr bool) {
	for line := range bytes.Lines(text) {
		line, complete := bytes.CutSuffix(line, []byte{'\n'})
		for ; len(line) > runtime.MaxRecord; line = line[runtime.MaxRecord:] {
			s.batch = append(s.batch, runtime.Record{Time: s.last, Stderr: stderr, Partial: true, Data: line[:runtime.MaxRecord]})
		}
		s.batch = append(s.batch, runtime.Record{Time: s.last, Stderr: stderr, Partial: !complete, Data: line})
	}
}

// send writes the batch. Without one, the log keeps its older cursor, from which a restarted
// agent would read the same input again.
func (s *maskSink) send() error {
	batch := s.batch
	s.batch, s.text = s.batch[:0], s.text[:0]
	if len(batch) == 0 {
		return nil
	}
	state, err := json.Marshal([2]mask.State{s.streams[0].State(), s.streams[1].State()})
	if err != nil {
		return err
	}
	batch[len(batch)-1].Cursor = s.at + stateMark + runtime.Cursor(state)
	return s.to.Write(batch...)
}
