package cli

import (
	"testing"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestOutcomeOfSettings(t *testing.T) {
	t.Parallel()
	same := &pb.SetSecretResponse{Changed: new(false)}
	changed := &pb.SetSecretResponse{Changed: new(true)}
	for name, tt := range map[string]struct {
		messages     []any
		object, want string
	}{
		"unchanged":         {[]any{&pb.GetQuotaResponse{}, same}, `{"a":1}`, `{"a":1,"changed":false}`},
		"one of two":        {[]any{changed, same}, `{"a":1,"changed":false}`, `{"a":1,"changed":true}`},
		"empty object":      {[]any{same}, `{}`, `{"changed":false}`},
		"another write":     {[]any{same, &pb.DeployResponse{}}, `{}`, `{}`},
		"older coordinator": {[]any{&pb.SetSecretResponse{}}, `{}`, `{}`},
		"long poll":         {[]any{&pb.WatchRunResponse{Changed: true}}, `{}`, `{}`},
	} {
		var r responses
		for _, message := range tt.messages {
			r.observe(message, false)
		}
		got := string(r.withOutcome([]byte(tt.object)))
		if got != tt.want {
			t.Errorf("%s: got %s, want %s", name, got, tt.want)
		}
	}
}
