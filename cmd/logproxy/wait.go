package main

import (
	"flag"

	"github.com/logd-io/logd/cmd/internal/admincmd"
	"github.com/logd-io/logd/internal/clients/cli"
)

// defaultAdminAddr is the default of admin.address.
const defaultAdminAddr = "127.0.0.1:8412"

// adminFlags adds -admin and the flags for TLS. The default of -admin is LOGPROXY_ADMIN_ADDRESS,
// which also sets the agent's own address.
func adminFlags(fs *flag.FlagSet, env cli.Env) *cli.AdminConnect {
	return cli.AdminFlags(fs, env, "logproxy", "proxy", "LOGPROXY_ADMIN_ADDRESS", defaultAdminAddr)
}

func waitCommand() cli.Command {
	return cli.Command{
		Name:     "wait",
		Synopsis: "Wait until the proxy can serve",
		Long: `Exits with 0 as soon as the proxy is ready. If the proxy is not ready in time, the command
shows why and exits with 1. It is meant for startup probes and for scripts that start a proxy.`,
		Examples: "wait -timeout 1m",
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			return admincmd.WaitAction(fs, adminFlags(fs, env), nil)
		},
	}
}
