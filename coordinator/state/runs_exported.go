package state

func init() { addOp[RecordExport](serviceEventLevel) }

// RecordExport notes the last event whose trace has been exported, so that a new leader continues there.
type RecordExport struct{ To EventCursor }

// Name returns "events.exported".
func (*RecordExport) Name() string { return "events.exported" }

func (o *RecordExport) apply(x *tx) error {
	if x.t.meta.Exported.Before(o.To) {
		x.t.meta.Exported = o.To
	}
	return nil
}

// Exported returns the cursor of the latest RecordExport, or the zero cursor.
func Exported(v *View) EventCursor { return v.t.meta.Exported }
