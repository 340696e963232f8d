package client

import (
	"context"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// sender returns the function that sends a request. An older coordinator ignores an unknown field in
// the binary encoding and refuses it in JSON, so a request with no_cache, log_path, labels, a newer filter or jobs to leave out is sent as JSON.
// Unlike a check before the call, this also holds when the leader changes in between.
func (c *Client) sender(msg any, binary connect.UnaryFunc) connect.UnaryFunc {
	run, isRun := msg.(interface{ GetNoCache() bool })
	files, isFiles := msg.(interface{ GetLogPath() bool })
	list, isList := msg.(*pb.ListRunsRequest)
	strict := (isRun && run.GetNoCache()) || (isFiles && files.GetLogPath()) || (isList && list.GetAgent() != "")
	if !strict && !leavesOutJobs(msg) && !hasLabelsOrPeriod(msg) {
		return binary
	}
	switch msg := msg.(type) {
	case *pb.ListArtifactsRequest:
		return sendJSON[pb.ListArtifactsResponse](c, msg)
	case *pb.GetArtifactRequest:
		return sendJSON[pb.GetArtifactResponse](c, msg)
	case *pb.SubmitRunRequest:
		return sendJSON[pb.SubmitRunResponse](c, msg)
	case *pb.ListRunsRequest:
		return sendJSON[pb.ListRunsResponse](c, msg)
	case *pb.RunRepoRequest:
		return sendJSON[pb.SubmitRunResponse](c, msg)
	case *pb.LinkRepoRequest:
		return sendJSON[pb.LinkRepoResponse](c, msg)
	case *pb.RepeatRunRequest:
		return sendJSON[pb.RepeatRunResponse](c, msg)
	}
	return binary
}

func hasLabelsOrPeriod(msg any) bool {
	list, _ := msg.(*pb.ListRunsRequest)
	if list.GetSince() != nil || list.GetUntil() != nil {
		return true
	}
	labeled, ok := msg.(interface{ GetLabels() map[string]string })
	return ok && len(labeled.GetLabels()) > 0
}

func leavesOutJobs(msg any) bool {
	switch msg := msg.(type) {
	case *pb.LinkRepoRequest:
		return len(msg.GetLeaveOut().GetJobs()) > 0
	case *pb.SubmitRunRequest:
		return msg.GetLeaveOutUnsupported()
	case *pb.RunRepoRequest:
		return msg.GetLeaveOutUnsupported()
	}
	return false
}

// sendJSON returns a function that sends msg as JSON.
func sendJSON[Response, Request any](c *Client, msg *Request) connect.UnaryFunc {
	return func(ctx context.Context, original connect.AnyRequest) (connect.AnyResponse, error) {
		url := memberURL + original.Spec().Procedure
		client := connect.NewClient[Request, Response](router{c}, url, connect.WithProtoJSON(), connect.WithReadMaxBytes(maxResponse))
		req := connect.NewRequest(msg)
		c.setHeaders(req.Header())
		res, err := client.CallUnary(ctx, req)
		if err == nil {
			return res, nil
		}
		plainer, ok := withoutRefusedField(any(msg).(proto.Message), err)
		if ok {
			return sendJSON[Response](c, any(plainer).(*Request))(ctx, original)
		}
		return nil, err
	}
}

// withoutRefusedField returns a copy of msg without the field that an older coordinator has refused, if it is
// one that such a coordinator may ignore, as it does in the binary encoding.
func withoutRefusedField(msg proto.Message, refusal error) (proto.Message, bool) {
	for _, name := range []string{"checkTriggers", "parentSha"} {
		field := msg.ProtoReflect().Descriptor().Fields().ByJSONName(name)
		refused := connect.CodeOf(refusal) == connect.CodeInvalidArgument && strings.Contains(refusal.Error(), `unknown field "`+name+`"`)
		if refused && field != nil && msg.ProtoReflect().Has(field) {
			plainer := proto.Clone(msg)
			plainer.ProtoReflect().Clear(field)
			return plainer, true
		}
	}
	return nil, false
}
