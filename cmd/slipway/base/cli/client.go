package cli

import (
	"slices"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

// Client returns a client of the selected server. It also sets Tenant from the context
// unless --tenant was given, so read Tenant after this call.
func (env *Env) Client() (*slipway.Client, error) {
	e, err := env.Endpoint()
	if err != nil {
		return nil, err
	}
	if env.responses == nil {
		env.responses = &responses{}
	}
	config := e.clientConfig()
	config.OnResponse = env.responses.observe
	cl, err := slipway.New(config)
	if err == nil {
		env.dialled, env.dialledAt = cl, e
	}
	return cl, err
}

// Dial makes a client; nothing is sent yet.
func Dial(e Endpoint) (*slipway.Client, error) { return slipway.New(e.clientConfig()) }

func (e Endpoint) clientConfig() slipway.Config {
	config := slipway.Config{Servers: e.Servers, Members: e.members, Token: e.Token, CAFile: e.CAFile, Origin: e.Origin}
	if e.tokenFile != "" {
		// A rotation of the CA replaces the token in a coordinator's file while commands are running.
		config.CurrentToken = func() string {
			token, _ := ReadToken(e.tokenFile) // after an error, the client uses the token that was read first
			return token
		}
	}
	return config
}

// Remember writes the members that the client has learned of into the context
// that it was made from: the next call works also when those that the context
// names are away.
func (env *Env) Remember() error {
	if env.dialled == nil || env.dialledAt.context == "" {
		return nil
	}
	known := slices.DeleteFunc(env.dialled.Members(), func(s string) bool { return slices.Contains(env.dialledAt.Servers, s) })
	slices.Sort(known)
	if slices.Equal(known, env.dialledAt.members) {
		return nil
	}
	file, err := LoadContexts()
	if err != nil {
		return err
	}
	ctx := file.Find(env.dialledAt.context)
	if ctx == nil || !slices.Equal(Servers(ctx.URL), env.dialledAt.Servers) {
		return nil // somebody has changed it meanwhile
	}
	ctx.Members = known
	return SaveContexts(file)
}

// Identities are the calls about who may do what.
func (env *Env) Identities() (slipwayv1connect.IdentityServiceClient, error) {
	cl, err := env.Client()
	if err != nil {
		return nil, err
	}
	return slipway.Service(cl, slipwayv1connect.NewIdentityServiceClient), nil
}
