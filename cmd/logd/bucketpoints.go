package main

import (
	"context"
	"flag"
	"fmt"

	"github.com/logd-io/logd/cmd/internal/validate"
	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/pkg/agent"
)

// sourceBucket has the flags of a command that only reads a bucket.
type sourceBucket struct {
	*bucketAccess
	env cli.Env
	url string
}

func sourceBucketFlags(fs *flag.FlagSet, env cli.Env) *sourceBucket {
	b := &sourceBucket{bucketAccess: bucketFlags(fs, env), env: env}
	fs.StringVar(&b.url, "from", "", "`URL` of the bucket and prefix, like s3://name/prefix. Its other settings come from -config, -bucket-* and LOGD_BUCKET_*")
	return b
}

// with opens the bucket for the callback.
func (b *sourceBucket) with(use func(bucket.Store) error) error {
	if b.url != "" {
		b.Flags["bucket.url"] = b.url
	}
	conf, err := config.LoadBucket(b.From)
	if err != nil {
		return validate.Show(b.env, err)
	}
	if conf.URL == "" {
		return cli.Usagef("give -from, or -config with a bucket block")
	}
	store, err := agent.OpenBucket(conf, nil)
	if err != nil {
		return err
	}
	defer store.Close()
	return use(b.retrying(b.env, store))
}

func bucketPointsCommand() cli.Command {
	return cli.Command{
		Name:     "bucket points",
		Synopsis: "List the restore points in a bucket",
		Long: `Lists the times to which 'logd topic restore -at' can take a topic back, oldest first. A point has
all that was acknowledged before its time. The bucket keeps it for bucket.delete_delay after
the next point. An incomplete point lacks objects, usually because it is being deleted.

The command only reads, so the cluster may run.`,
		Examples: `bucket points -from s3://logs/prod
bucket points -config /etc/logd -format json`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			source := sourceBucketFlags(fs, env)
			format := cli.FormatFlag(fs)
			return func(ctx context.Context, _ []string) error {
				return source.with(func(s bucket.Store) error { return listPoints(ctx, env, *format, s) })
			}
		},
	}
}

func listPoints(ctx context.Context, env cli.Env, format cli.Format, s bucket.Store) error {
	points, err := offline.ListPoints(ctx, s)
	if err != nil {
		return err
	}
	if len(points.All) == 0 {
		return fmt.Errorf("%s has no restore point. Check the url, with its prefix, and the endpoint", s.URL())
	}
	same := func(p offline.Point) offline.Point { return p }
	return cli.WriteList(env.Stdout, format, points.All, same, []string{"TIME", "ENTRY", "PACKS", "STATE"}, func(p offline.Point) []any {
		state := "incomplete"
		if p.IsComplete {
			state = "complete"
		}
		return []any{p.Time.Format(offline.PointTimeLayout), p.Index, syntax.Size(uint64(p.PackBytes)), state}
	})
}
