package cli

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	slipway "github.com/slipway-ci/slipway/client"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// DevUser is the local user as whom `slipway dev` signs the browser in.
	DevUser = "admin"
	// devOrigin is the Origin of an endpoint that only the announcement of a dev fleet has selected.
	devOrigin = "the running dev"

	needsUser = "needs-user"
)

// NeedsUser marks a command that the server may refuse for an API token, and returns it.
func NeedsUser(cmd *cobra.Command) *cobra.Command {
	cmd.Annotations = map[string]string{needsUser: "true"}
	return cmd
}

// signInToDev lets a command that needs a user act as DevUser, if it would otherwise use the token of the running
// `slipway dev`. That token may create sign-in links, so this grants nothing new. The session ends with the command.
func (env *Env) signInToDev(cmd *cobra.Command) error {
	breakGlass, _ := cmd.Flags().GetBool("break-glass") // false without the flag
	if cmd.Annotations[needsUser] == "" && !breakGlass || !env.SignsInToDev() {
		return nil
	}
	e, err := env.Endpoint()
	if err != nil {
		return err
	}
	if e.Token, err = devSession(cmd.Context(), e); err != nil {
		return fmt.Errorf("cannot sign in to the dev fleet as %s: %w; run `slipway login`", DevUser, err)
	}
	env.devSession = &e
	if !env.Quiet {
		fmt.Fprintf(env.Err, "acting as %s, the dev fleet's user\n", DevUser)
	}
	return nil
}

// devSession creates a sign-in link and redeems it as a browser would. The session's cookie is also a bearer token.
func devSession(ctx context.Context, e Endpoint) (string, error) {
	cl, err := Dial(e)
	if err != nil {
		return "", err
	}
	defer cl.Close()
	users := slipway.Service(cl, slipwayv1connect.NewUserServiceClient)
	res, err := users.CreateSignInLink(ctx, &pb.CreateSignInLinkRequest{User: DevUser, TtlSeconds: time.Minute.Seconds()})
	if err != nil {
		return "", err
	}
	link, err := url.Parse(res.GetUrl())
	if err != nil {
		return "", err
	}
	// The link has the public URL, which need not be reachable from here.
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, e.Servers[0]+"/auth/link?"+link.RawQuery, nil)
	if err != nil {
		return "", err
	}
	answer, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return "", ci.Errorf(ci.Unavailable, "%w", err)
	}
	defer answer.Body.Close()
	for _, cookie := range answer.Cookies() {
		if strings.Contains(cookie.Name, "slipway_session") && cookie.Value != "" {
			return cookie.Value, nil
		}
	}
	return "", ci.Errorf(ci.Unauthenticated, "the sign-in link was refused (%s)", answer.Header.Get("Location"))
}

// SignOutOfDev ends the session that this command has opened, if any.
func (env *Env) SignOutOfDev(ctx context.Context) error {
	if env.devSession == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	sessions, err := Service(env, slipwayv1connect.NewSessionServiceClient)
	if err == nil {
		_, err = sessions.SignOut(ctx, &pb.SignOutRequest{})
	}
	return err
}

// SignsInToDev reports whether a command that needs a user would act as DevUser.
func (env *Env) SignsInToDev() bool {
	e, err := env.Endpoint()
	return err == nil && e.Origin == devOrigin && os.Getenv("SLIPWAY_TOKEN") == ""
}
