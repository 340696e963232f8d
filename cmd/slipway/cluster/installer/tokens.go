package installer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/fleet/joinline"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

const (
	// tokensFile, in the data directory, keeps the join lines so that a repeated command prints the same ones.
	tokensFile = "join-tokens.json"
	// coordinatorUses is enough for a cluster of five.
	coordinatorUses = 4
	agentUses       = 100
)

// joinLine is how further hosts of one role join.
type joinLine struct {
	// Line also installs the binary and the service. Command is for a host that has the binary.
	Line      string    `json:"line"`
	Command   string    `json:"command"`
	Address   string    `json:"address"`
	Token     string    `json:"token"`
	TokenID   string    `json:"token_id"`
	Uses      int32     `json:"uses"`
	ExpiresAt time.Time `json:"expires_at"`
}

type joinLines struct {
	Coordinator *joinLine `json:"coordinator,omitempty"`
	Agent       *joinLine `json:"agent,omitempty"`
}

// addJoinLines adds the saved lines to the result, after creating them if asked to. A token that is
// no longer valid is not replaced: a repeated command must not reopen a cluster. client may be nil.
func (in *installation) addJoinLines(ctx context.Context, client *slipway.Client, create bool, res *result) error {
	var identities slipwayv1connect.IdentityServiceClient
	if client != nil {
		identities = slipway.Service(client, slipwayv1connect.NewIdentityServiceClient)
	}
	if create && client != nil {
		err := in.createTokens(ctx, identities)
		if err != nil {
			return err
		}
	}
	path := in.dataFile(tokensFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = json.Unmarshal(text, &res.joinLines)
	}
	if err != nil {
		return fmt.Errorf("cannot read %s; delete it to get new join tokens: %w", path, err)
	}
	var listed *pb.ListJoinTokensResponse
	if client != nil {
		listed, err = identities.ListJoinTokens(ctx, &pb.ListJoinTokensRequest{})
		if err != nil {
			return err
		}
	}
	res.Coordinator = ifValid(res.Coordinator, listed)
	res.Agent = ifValid(res.Agent, listed)
	return nil
}

// ifValid returns line unless its token is expired, used up or revoked. listed is nil if the cluster was not asked.
func ifValid(line *joinLine, listed *pb.ListJoinTokensResponse) *joinLine {
	if line == nil || time.Now().After(line.ExpiresAt) {
		return nil
	}
	usable := func(t *pb.JoinToken) bool { return t.GetId() == line.TokenID && t.GetLeft() > 0 && !t.GetExpired() }
	if listed != nil && !slices.ContainsFunc(listed.GetJoinTokens(), usable) {
		return nil
	}
	return line
}

func (in *installation) createTokens(ctx context.Context, identities slipwayv1connect.IdentityServiceClient) error {
	coordinator, err := createToken(ctx, identities, "coordinator", coordinatorUses)
	if err != nil {
		return err
	}
	agent, err := createToken(ctx, identities, "agent", agentUses)
	if err != nil {
		return err
	}
	text, err := json.Marshal(joinLines{Coordinator: coordinator, Agent: agent})
	if err != nil {
		return err
	}
	return in.host.create(in.dataFile(tokensFile), string(text)+"\n", 0o600)
}

func createToken(ctx context.Context, identities slipwayv1connect.IdentityServiceClient, role string, uses int32) (*joinLine, error) {
	res, err := identities.CreateJoinToken(ctx, &pb.CreateJoinTokenRequest{Role: role, Uses: uses, Note: "slipway coordinator install"})
	if err != nil {
		return nil, err
	}
	line := &joinLine{
		Line: joinline.Command(res), Command: joinline.Command(res), Address: joinline.Address(res),
		Token: res.GetSecret(), TokenID: res.GetJoinToken().GetId(), Uses: uses, ExpiresAt: res.GetJoinToken().GetExpiresAt().AsTime(),
	}
	if res.GetInstall() != nil {
		line.Line = joinline.Installer(res)
	}
	return line, nil
}
