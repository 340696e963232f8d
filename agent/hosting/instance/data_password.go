package instance

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/service"
)

// passwordFetchTimeout bounds how long a health check waits for a coordinator.
const passwordFetchTimeout = 5 * time.Second

// passwordEnv returns the variables that give a command in a database's container the current password.
// The container's own variables cannot change while it runs.
func (w *worker) passwordEnv() (env []string) {
	rec := w.snapshot()
	if !rec.PasswordChanged {
		return nil
	}
	for variable, name := range rec.Assignment.Config.Secrets {
		env = append(env, variable+"="+string(rec.Secrets[name]))
	}
	return env
}

// updatePassword gives a running database the password that its assignment names, and reports the result in its status.
// After a temporary error, the next health check tries again.
func (k *checker) updatePassword(ctx context.Context) {
	w := k.w
	rec := w.snapshot()
	id := rec.Assignment.PasswordID
	if id == rec.Status.PasswordID || rec.Status.State == service.StateStarting {
		return
	}
	fetching, cancel := context.WithTimeout(ctx, passwordFetchTimeout)
	defer cancel()
	creds, err := w.credentials(fetching, k.a)
	if err != nil {
		w.log.DebugContext(ctx, "cannot fetch the database's password", "error", err)
		return
	}
	name := service.PasswordSecret(k.a.Key.Resource())
	password := string(creds.Secrets[name])
	err = k.setPassword(ctx, password)
	if isTemporary(err) || ctx.Err() != nil {
		return
	}
	k.nextLogin = time.Time{}
	masker := newMasker(map[string][]byte{"previous": rec.Secrets[name], "current": creds.Secrets[name]})
	w.note(func(r *record) {
		w.masker = masker
		r.Status.PasswordID = id
		if err != nil {
			r.Status.PasswordError = truncate(masker.String(err.Error()), service.MaxMessage)
			return
		}
		r.Status.PasswordError = ""
		r.PasswordChanged = r.PasswordChanged || password != string(r.Secrets[name])
		r.Secrets = creds.Secrets
	})
}

// setPassword changes the password of the running server, and returns an error unless a login with it works.
func (k *checker) setPassword(ctx context.Context, password string) error {
	ctx, cancel := context.WithTimeout(ctx, loginInterval)
	defer cancel()
	engine := k.w.m.engine
	if isDatabase(k.a, service.Redis) {
		_, err := engine.output(ctx, k.a.ID, redisPasswordScript.Command(), append(k.w.passwordEnv(), "NEW_PASSWORD="+password)...)
		return err
	}
	out, err := engine.output(ctx, k.a.ID, postgresCheckScript.Command(k.c.ip.String(), "reset"), "POSTGRES_PASSWORD="+password)
	if err != nil {
		return err
	}
	for _, warning := range scriptWarnings(out) {
		refusal, refused := strings.CutPrefix(warning, loginRefused)
		if refused {
			return errors.New(refusal)
		}
	}
	return nil
}
