package daemon

import (
	"log/slog"
	"strings"

	"github.com/spf13/pflag"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// LogLevelUsage describes --log-level.
	LogLevelUsage = "minimum log `LEVEL`: debug, info, warn or error"
	// LogFormatUsage describes --log-format.
	LogFormatUsage = "log `FORMAT`: text or json"
)

// LogFlags are those of services whose other settings lie in a file.
func LogFlags(f *pflag.FlagSet) {
	f.String("log-level", "", LogLevelUsage+" (default info)")
	f.String("log-format", "", LogFormatUsage+" (default text)")
}

// Logger makes the log of a service, on standard error. It drops lines rather than block its callers. Verbose is the level debug.
func Logger(env *cli.Env, level, format string, verbose bool) (*slog.Logger, error) {
	var opts slog.HandlerOptions
	switch level {
	case "debug":
		opts.Level = slog.LevelDebug
	case "info":
		opts.Level = slog.LevelInfo
	case "warn":
		opts.Level = slog.LevelWarn
	case "error":
		opts.Level = slog.LevelError
	default:
		return nil, ci.FieldErrorf(ci.Invalid, "log_level", "cannot log at the level %q: use debug, info, warn or error", level)
	}
	if verbose {
		opts.Level = slog.LevelDebug
	}
	var log *slog.Logger
	out := &logWriter{out: env.Err, reportDropped: func(lines int) {
		log.Error("dropped log lines while standard error was blocked", "lines", lines)
	}}
	switch format {
	case "text":
		log = slog.New(slog.NewTextHandler(out, &opts))
	case "json":
		log = slog.New(slog.NewJSONHandler(out, &opts))
	default:
		return nil, ci.FieldErrorf(ci.Invalid, "log_format", "cannot log as %q: log_format is text or json", format)
	}
	return log, nil
}

// ChangedFlags renders flags that were given as settings: --log-level is log_level.
func ChangedFlags(f *pflag.FlagSet, names ...string) (set []string) {
	for _, name := range names {
		if flag := f.Lookup(name); flag.Changed {
			set = append(set, strings.ReplaceAll(name, "-", "_")+"="+flag.Value.String())
		}
	}
	return set
}
