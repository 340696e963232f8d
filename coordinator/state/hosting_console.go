package state

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() { addOp[RecordExec](3) }

// RecordExec writes the audit entry of a command that is about to run in an instance.
type RecordExec struct {
	Key      service.Key
	Instance service.InstanceID
	Command  []string
	Terminal bool `json:",omitempty"`
}

// Name returns "service.exec".
func (*RecordExec) Name() string { return "service.exec" }

func (o *RecordExec) apply(x *tx) error {
	s, err := x.service(o.Key)
	if err != nil {
		return err
	}
	target := fmt.Sprintf("%s, instance %s", o.Key, o.Instance)
	if o.Terminal {
		target += ", with a terminal"
	}
	command := quoteCommand(o.Command)
	if len(o.Command) == 0 || len(command) > maxAudited {
		return ci.FieldErrorf(ci.Invalid, "command", "the command must have 1 to %d bytes, so that the audit log holds all of it; pass a longer script on standard input", maxAudited)
	}
	x.record(ci.AuditEntry{Tenant: s.Tenant, Before: target, After: command}, true)
	return nil
}

// quoteCommand renders a command on one line, with unambiguous arguments.
func quoteCommand(command []string) string {
	words := make([]string, len(command))
	for i, arg := range command {
		if words[i] = strconv.QuoteToASCII(arg); arg != "" && !strings.ContainsAny(words[i], ` \`) {
			words[i] = arg
		}
	}
	return strings.Join(words, " ")
}
