// Package logincmd implements `slipway login` and `slipway logout`.
package logincmd

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/identity/logincode"
)

const (
	pollEvery     = time.Second
	approveWithin = 10 * time.Minute
	verifierBytes = 32
)

// Command returns `slipway login`.
func Command(env *cli.Env) *cobra.Command {
	var noBrowser bool
	cmd := &cobra.Command{
		Use:   "login [URL]",
		Short: "Sign in through a browser",
		Long: `Show a code and a page on which you approve it. The browser can be on any machine, so
this also works in a remote shell. The command saves a personal token, valid for 30
days, in the context of the server, and makes that context the default.`,
		Example: `  slipway login https://ci.example.com
  slipway login https://ci.example.com --tenant shop --context work`,
		Args: cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				env.URL = args[0]
				if !strings.Contains(env.URL, "://") {
					env.URL = "https://" + env.URL
				}
			}
			return login(cmd.Context(), env, noBrowser)
		},
	}
	cmd.Flags().BoolVar(&noBrowser, "no-browser", false, "print the page's address without opening a browser")
	return cmd
}

func login(ctx context.Context, env *cli.Env, noBrowser bool) error {
	e, err := env.Endpoint()
	if err != nil {
		return err
	}
	saved, err := contextFor(env, e)
	if err != nil {
		return err
	}
	e.Token, e.CAFile = "", cmp.Or(e.CAFile, saved.CAFile)
	cl, err := cli.Dial(e)
	if err != nil {
		return err
	}
	sessions := slipway.Service(cl, slipwayv1connect.NewSessionServiceClient)
	options, err := sessions.ListSignInOptions(ctx, &pb.ListSignInOptionsRequest{})
	if err != nil {
		return err
	}
	if err := slipway.CheckURL(options.GetPublicUrl()); err != nil { // it is passed to another binary
		return err
	}
	verifier := id.Secret(verifierBytes)
	code := logincode.For(verifier)
	page := options.GetPublicUrl() + "/device?code=" + code
	fmt.Fprintf(env.Err, "Open %s\nand approve the code %s. Waiting...\n", render.OneLine(page), env.Style(env.Err).Bold(code))
	if !noBrowser && (os.Getenv("SSH_CONNECTION") == "" || os.Getenv("BROWSER") != "") {
		cli.OpenBrowser(ctx, page)
	}
	res, err := await(ctx, sessions, verifier)
	if err != nil {
		return err
	}
	saved.Token, saved.TokenFile, saved.Tenant = res.GetSecret(), "", cmp.Or(env.Tenant, saved.Tenant)
	if e.CAFile != "" {
		if saved.CAFile, err = filepath.Abs(e.CAFile); err != nil {
			return err
		}
	}
	if err := save(saved); err != nil {
		return err
	}
	if os.Getenv("SLIPWAY_TOKEN") != "" || os.Getenv("SLIPWAY_URL") != "" {
		fmt.Fprintln(env.Err, "warning: SLIPWAY_URL and SLIPWAY_TOKEN override the context; unset them to use this sign-in")
	}
	result := map[string]any{"user": res.GetUser(), "context": saved.Name, "expires_at": res.GetExpiresAt().AsTime()}
	return env.PrintValue(result, res.GetUser(), env.Line("signed in as %s; context %s is now the default", res.GetUser(), saved.Name))
}

// await polls until the user has approved the code. It outlasts a leader change.
func await(ctx context.Context, sessions slipwayv1connect.SessionServiceClient, verifier string) (*pb.RedeemLoginResponse, error) {
	host, _ := os.Hostname() // it only labels the token
	req := &pb.RedeemLoginRequest{Verifier: verifier, Name: "slipway login on " + cmp.Or(host, "an unknown host")}
	tick, deadline := time.Tick(pollEvery), time.After(approveWithin)
	for {
		res, err := sessions.RedeemLogin(ctx, req)
		if err == nil && !res.GetPending() || err != nil && ci.KindOf(err) != ci.Unavailable {
			return res, err
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-deadline:
			return nil, cmp.Or(err, ci.Errorf(ci.Unauthenticated, "the code was not approved within %s; run `slipway login` again", approveWithin))
		case <-tick:
		}
	}
}

// contextFor returns the context to save the token in: the one that --context
// names, else one of the same server, else a new one named after the host.
func contextFor(env *cli.Env, e cli.Endpoint) (cli.NamedContext, error) {
	file, err := cli.LoadContexts()
	if err != nil {
		return cli.NamedContext{}, err
	}
	name := env.Context
	for _, c := range file.Contexts {
		named := c.Name == env.Context || env.Context == "" && (name == "" || c.Name == file.Current)
		if named && slices.Equal(cli.Servers(c.URL), e.Servers) {
			name = c.Name
		}
	}
	if name == "" {
		u, err := url.Parse(e.Servers[0])
		if err != nil {
			return cli.NamedContext{}, err
		}
		name = u.Host
	}
	c := file.Find(name)
	switch {
	case c == nil:
		return cli.NamedContext{Name: name, URL: strings.Join(e.Servers, ",")}, nil
	case !slices.Equal(cli.Servers(c.URL), e.Servers):
		return *c, cli.Usagef("context %s belongs to %s; choose another name with --context", name, c.URL)
	}
	return *c, nil
}

func save(c cli.NamedContext) error {
	file, err := cli.LoadContexts()
	if err != nil {
		return err
	}
	if old := file.Find(c.Name); old != nil {
		*old = c
	} else {
		file.Contexts = append(file.Contexts, c)
	}
	file.Current = c.Name
	return cli.SaveContexts(file)
}

// LogoutCommand returns `slipway logout`.
func LogoutCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "logout",
		Short: "Revoke the token that `slipway login` saved",
		Args:  cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			file, err := cli.LoadContexts()
			if err != nil {
				return err
			}
			c := file.Find(cmp.Or(env.Context, file.Current))
			if c == nil || !strings.HasPrefix(c.Token, ci.PersonalTokenPrefix) {
				return cli.Usagef("the context is not signed in; `slipway context ls` shows the contexts, and --context selects one")
			}
			cl, err := slipway.New(slipway.Config{Servers: cli.Servers(c.URL), Members: c.Members, Token: c.Token, CAFile: c.CAFile, Origin: "context " + c.Name})
			if err != nil {
				return err
			}
			_, err = slipway.Service(cl, slipwayv1connect.NewSessionServiceClient).SignOut(cmd.Context(), &pb.SignOutRequest{})
			if err != nil && ci.KindOf(err) != ci.Unauthenticated {
				return fmt.Errorf("cannot revoke the token, so it is still saved: %w", err)
			}
			c.Token = ""
			// A default context without a token would hide a running `slipway dev`.
			if file.Current == c.Name && c.TokenFile == "" {
				file.Current = ""
			}
			if err := cli.SaveContexts(file); err != nil {
				return err
			}
			return env.PrintValue(map[string]string{"context": c.Name}, c.Name, env.Line("signed out of context %s", c.Name))
		},
	}
}
