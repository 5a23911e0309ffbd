package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"strings"

	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/pkg/bootstrap"
	"github.com/logd-io/logd/pkg/replica/offline"
	"github.com/logd-io/logd/pkg/vfs"
)

func bootstrapForgetCommand() cli.Command {
	return cli.Command{
		Name:     "bootstrap forget",
		Synopsis: "Abandon a bootstrap that never finished",
		Args:     "<data dir>",
		Long: `Nodes that begin a cluster make a promise to it, once. If one of them is lost before the
cluster begins, the others wait forever; 'logd members -admin' shows that. Then stop all of
them, run this command on each, and start them again, so that they begin another cluster.

The command works on a stopped node without Raft state, and makes it a new node with a new
id, so that two clusters never count on the same node. If the node has state, it is in a
cluster, and the command changes nothing.

First make sure that no node of the promise has begun that cluster. Otherwise you get a
second cluster beside it.`,
		Examples: "bootstrap forget /var/lib/logd/data",
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			yes := fs.Bool("yes", false, "do not ask for confirmation")
			format := cli.FormatFlag(fs)
			return func(_ context.Context, args []string) error {
				if *format == cli.JSON && !*yes {
					return cli.Usagef("-format json cannot ask for confirmation: add -yes")
				}
				o, err := openOffline(args)
				if err != nil {
					return err
				}
				return errors.Join(forget(env, vfs.OS{}, args[0], o, *yes, *format), o.Close())
			}
		},
	}
}

// forgetResult is the result of the command.
type forgetResult struct {
	Cluster string   `json:"cluster_id"`
	Servers []string `json:"servers"` // the node ids in the promise, including this node's old one
}

// forget removes the node's bootstrap promise, which commits it to one new cluster, from the data directory dir. The
// offline node o holds the directory's lock. If forget is interrupted, the node finishes the removal at its next
// start.
func forget(env cli.Env, fsys vfs.FS, dir string, o *offline.Node, yes bool, format cli.Format) error {
	store, err := bootstrap.Open(fsys, dir)
	if err != nil {
		return err
	}
	p, ok := store.Promised()
	if !ok {
		return fmt.Errorf("%s: %w", dir, bootstrap.ErrNoPromise)
	}
	if !yes {
		if err := confirm(env, format, fmt.Sprintf("This forgets the promise to %s.", p), p.Cluster); err != nil {
			return err
		}
	}
	switch err := o.Unbind(p.Cluster); {
	case errors.Is(err, offline.ErrInCluster):
		return fmt.Errorf("%s is in cluster %s, which has begun: nothing was changed", dir, o.Cluster)
	case err != nil:
		return err
	}
	// Remove the promise last, so that an interrupted command can be repeated.
	if err := store.Forget(); err != nil {
		return err
	}
	return format.Answer(env.Stdout, forgetResult{p.Cluster, p.Servers},
		fmt.Sprintf("==> Forgot cluster %s. This is a new node now; do the same on the other nodes of %s.\n", p.Cluster, strings.Join(p.Servers, ", ")))
}
