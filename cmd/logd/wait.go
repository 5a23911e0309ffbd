package main

import (
	"flag"

	"github.com/logd-io/logd/internal/cli"
)

// adminFlags adds -admin and the flags for TLS. The default of -admin is LOGD_ADMIN_ADDR.
func adminFlags(fs *flag.FlagSet, env cli.Env) *cli.AdminConnect {
	return cli.AdminFlags(fs, env, "logd", "node", "LOGD_ADMIN_ADDR", defaultAdminAddr)
}

// defaultAdminAddr is the default address of a node's admin server.
const defaultAdminAddr = "127.0.0.1:8402"

func waitCommand() cli.Command {
	return cli.Command{
		Name:     "wait",
		Synopsis: "Wait until the node on this machine can serve",
		Long: `Ends with 0 as soon as the node is ready. If the node is not ready in time, the command shows
why and ends with 1. It is meant for health checks, and for restarting one node after another.

A ready node does not always count for the majority: one that started empty votes some seconds
later, and one with an almost full disk refuses records. Use -voter before you stop another node.
It does not notice a disk that is only below its reserve, and an older node ignores it.`,
		Examples: `wait -timeout 1m
wait -voter`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			return cli.WaitAction(fs, adminFlags(fs, env), fs.Bool("voter", false, "also wait until the node votes and does not refuse records"))
		},
	}
}
