package api

import (
	"context"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/slipway-ci/slipway/shared/cluster/paging"
)

// pageLists is the interceptor that pages the responses of all List methods.
func pageLists(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		ctx, page, err := paging.Begin(ctx, req.Spec().Procedure, req.Any().(proto.Message))
		if err != nil {
			return nil, err
		}
		res, err := next(ctx, req)
		if err != nil || page == nil {
			return res, err
		}
		return res, page.Finish(res.Any().(proto.Message))
	}
}
