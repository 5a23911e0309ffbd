package main

import (
	"context"
	"flag"
	"maps"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/internal/cli/validate"
	"github.com/logd-io/logd/pkg/mirror"
	"github.com/logd-io/logd/pkg/telemetry"
)

func mirrorCommand(build telemetry.Build) cli.Command {
	return cli.Command{
		Name:        "mirror",
		LongRunning: true,
		Synopsis:    "Copy topics to a second cluster that can take over",
		Long: `Copies topics with their offsets, keys, headers, times, cursors and queues, until SIGTERM or
SIGINT. The target refuses other writers to these topics until 'logd mirror promote'; the
mirror then exits with 1. It keeps no state, so you may kill it, or run two.

It needs a certificate of role admin for each cluster. Flags take precedence over the
environment (like LOGD_MIRROR_RATE), then comes the mirror block of -config.`,
		Examples: `mirror -config mirror.hcl
mirror -from a1:8400 -to b1:8400 -topic 'orders.*' -rate 20MiB`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			flags := bindMirror(fs, env, map[string]string{
				"mirror.topics":        "`pattern` of the topics to copy, with * for any text; repeatable. The target remembers it.\nDefault: the remembered ones, or all topics",
				"mirror.rate":          "`size` of the records to copy in a second, like 20MiB. Default: any",
				"mirror.max_lag":       maxLagUsage,
				"mirror.admin_address": "`host:port` for the page, /metrics and /readyz. Default: 127.0.0.1:8422",
				"log_level":            agentSettings()["log_level"],
				"log_format":           agentSettings()["log_format"],
			})
			return func(ctx context.Context, _ []string) error {
				conf, err := flags.load(needsSource | needsTarget)
				if err != nil {
					return err
				}
				return runMirror(ctx, conf, build, env)
			}
		},
	}
}

const maxLagUsage = "`duration` that the target may lag before the mirror reports a problem. Default: 1m"

func runMirror(ctx context.Context, conf config.MirrorFile, build telemetry.Build, env cli.Env) error {
	defer cli.TuneRuntime()()
	registry := telemetry.NewRegistry("logd_mirror", build)
	logger, err := telemetry.NewLogger(telemetry.LogOptions{Name: "mirror", Level: conf.LogLevel, Format: conf.LogFormat, Output: env.Stderr})
	if err != nil {
		return err
	}
	m, err := mirror.Open(conf, logger)
	if err != nil {
		return err
	}
	defer m.Close()
	p, err := m.Listen(registry)
	if err != nil {
		return err
	}
	return cli.Serve(ctx, env, cli.Service{Title: "logd mirror running!", Process: p, Facts: []cli.Fact{
		{Name: "Version", Value: build.String()},
		{Name: "Source", Value: strings.Join(conf.Mirror.From.Addresses, ", ")},
		{Name: "Target", Value: strings.Join(conf.Mirror.To.Addresses, ", ")},
		{Name: "Admin", Value: p.AdminAddr()},
	}})
}

// mirrorFlags are the flags that all mirror commands share.
type mirrorFlags struct {
	from config.From
	env  cli.Env
}

// mirrorNeeds says which clusters a command requires.
type mirrorNeeds int

const (
	needsSource mirrorNeeds = 1 << iota
	needsTarget
)

// bindMirror adds the flags for both clusters. It also adds a flag for each setting in the given map, which maps HCL
// paths to usage texts.
func bindMirror(fs *flag.FlagSet, env cli.Env, more map[string]string) *mirrorFlags {
	f := &mirrorFlags{config.From{Environ: env.Environ}, env}
	settings := map[string]string{"mirror.timeout": "`duration` after which a cluster without a leader counts as not answering. Default: 15s"}
	for block, role := range map[string]string{"mirror.from": "source", "mirror.to": "target"} {
		settings[block+".addresses"] = "`host:port` of a node of the " + role + "; repeatable"
		settings[block+".tls.ca_file"] = "`file` with the CA certificates of the " + role + ". Default: LOGD_CACERT"
		settings[block+".tls.cert_file"] = "`file` with your certificate for the " + role + ". Default: LOGD_CERT"
		settings[block+".tls.key_file"] = "`file` with its key. Default: LOGD_KEY"
	}
	maps.Copy(settings, more)
	f.from.Bind(fs, settings)
	return f
}

// loadMirror loads a mirror's configuration. A cluster without TLS settings uses the files named by LOGD_CACERT,
// LOGD_CERT and LOGD_KEY.
func loadMirror(from config.From) (config.MirrorFile, error) {
	env := cli.Env{Environ: from.Environ}
	return config.LoadMirror(from, config.TLS{CAFile: env.Getenv("LOGD_CACERT"), CertFile: env.Getenv("LOGD_CERT"), KeyFile: env.Getenv("LOGD_KEY")})
}

// mirrorConfigKind returns the checks that the validate command uses for a mirror's configuration.
func mirrorConfigKind() validate.Kind {
	return validate.Kind{
		Is:    config.IsMirror,
		Typos: config.MirrorTypos,
		Check: func(from config.From, files bool) error {
			conf, err := loadMirror(from)
			if err != nil {
				return err
			}
			return mirror.Check(conf, files)
		},
		Settings: func(from config.From) ([]config.Setting, error) {
			conf, err := loadMirror(from)
			return conf.Settings(), err
		},
	}
}

func (f *mirrorFlags) load(n mirrorNeeds) (config.MirrorFile, error) {
	mirrorConfigKind().WarnOfTypos(f.env)
	conf, err := loadMirror(f.from)
	switch {
	case err != nil:
	case n&needsSource != 0 && len(conf.Mirror.From.Addresses) == 0:
		err = cli.Usagef("name the source: -from, or -config with a mirror block")
	case n&needsTarget != 0 && len(conf.Mirror.To.Addresses) == 0:
		err = cli.Usagef("name the target: -to, or -config with a mirror block")
	}
	return conf, err
}

// action returns an action that opens the mirror configured by the flags, runs the callback, and closes the mirror.
func (f *mirrorFlags) action(n mirrorNeeds, do func(context.Context, *mirror.Mirror, []string) error) cli.Action {
	return func(ctx context.Context, args []string) error {
		conf, err := f.load(n)
		if err != nil {
			return err
		}
		m, err := mirror.Open(conf, hclog.NewNullLogger())
		if err != nil {
			return err
		}
		defer m.Close()
		return do(ctx, m, args)
	}
}
