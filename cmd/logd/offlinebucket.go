package main

import (
	"context"
	"flag"
	"time"

	"github.com/logd-io/logd/cmd/internal/inspect"
	"github.com/logd-io/logd/cmd/internal/validate"
	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/pkg/agent"
)

// bucketAccess says how a command on a data directory reaches a bucket.
type bucketAccess struct {
	config.From
	retryFor time.Duration
}

// bucketFlags adds -config, -retry-for and the -bucket-* flags.
func bucketFlags(fs *flag.FlagSet, env cli.Env) *bucketAccess {
	a := &bucketAccess{From: config.From{Environ: env.Environ, Flags: map[string]string{}}}
	a.Bind(fs, bucketSettings())
	syntax.DurationVar(fs, &a.retryFor, "retry-for", 15*time.Minute, "longest `duration` to retry a request while the bucket's store throttles or fails; 0: do not wait. Default: 15m")
	return a
}

// retrying returns a store that waits out the transient failures of s, and says so on standard error.
func (a *bucketAccess) retrying(env cli.Env, s bucket.Store) bucket.Store {
	return bucket.NewRetrying(s, max(a.retryFor, 0), warnf(env))
}

// withNodeAndBucket is withStoppedNode for a command that reads evicted packs, if the settings name a bucket.
func withNodeAndBucket(ctx context.Context, env cli.Env, args []string, access *bucketAccess, verifies bool, use func(*inspect.Node) error) error {
	return withStoppedNode(args, func(o *inspect.Node) error {
		if o.EvictedTo == "" && len(access.Paths)+len(access.Flags) == 0 { // variables alone must not make it depend on the bucket
			return use(o)
		}
		conf, err := config.LoadBucket(access.From)
		if err != nil {
			return validate.Show(env, err)
		} else if conf.URL == "" {
			return use(o)
		}
		store, err := agent.OpenBucket(conf, nil)
		if err != nil {
			return err
		}
		defer store.Close()
		if err := o.UseBucket(ctx, access.retrying(env, store), verifies); err != nil {
			return err
		}
		return use(o)
	})
}
