package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"time"

	"github.com/logd-io/logd/cmd/internal/bucketcheck"
	"github.com/logd-io/logd/cmd/internal/validate"
	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/replica/store/bucket/s3"
)

// bucketSettings returns the settings that lead to a bucket, for config.From.Bind.
func bucketSettings() map[string]string {
	return map[string]string{
		"bucket.url":              "`URL` of the bucket and a prefix, like s3://name/prefix",
		"bucket.endpoint":         "`URL` of the bucket's store. Default: AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL or Amazon S3",
		"bucket.addressing_style": "`auto|path|virtual`: whether the path or the host name has the bucket's name. Default: auto",
		"bucket.kms_key":          "KMS `key` with which the store encrypts new objects. Default: the bucket's default encryption",
		"bucket.region":           "the bucket's `region`",
		"bucket.ca_file":          "`file` with the CA of the store. Default: AWS_CA_BUNDLE and the system's CAs",
		"bucket.credentials_file": "`file` with AWS shared credentials. Default: the AWS_* variables",
		"bucket.metadata_service": "`true|false`: ask the metadata service of the instance or container for credentials. Default: false",
	}
}

// checkBucketLocation is the part of agent.Check that needs no files or credentials.
func checkBucketLocation(conf config.Node) error {
	b := conf.Bucket
	options := s3.Options{URL: b.URL, Endpoint: b.Endpoint, Region: b.Region, AddressingStyle: b.AddressingStyle, KMSKey: b.KMSKey}
	if err := options.Validate(); err != nil && b.URL != "" {
		return conf.Found(config.Findings{{Path: "bucket", Err: err}})
	}
	return nil
}

func bucketCheckCommand() cli.Command {
	return cli.Command{
		Name:     "bucket check",
		Synopsis: "Check a bucket, and show what it holds",
		Long: `Tries everything that a cluster needs of its bucket, conditional writes included. It then shows
which cluster uses the prefix, the time of its restore point, and a lifecycle rule that deletes
objects. It writes and deletes a few small objects, which is safe while a cluster runs.

The settings come from flags, then LOGD_BUCKET_* variables, then the bucket block in -config.
The exit code is 1 if a step fails, or if two clusters have written to the prefix.`,
		Examples: `bucket check -config /etc/logd
bucket check -bucket-url s3://logs/prod -bucket-endpoint http://127.0.0.1:9000`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			from := config.From{Environ: env.Environ}
			format := cli.FormatFlag(fs)
			from.Bind(fs, bucketSettings())
			var timeout time.Duration
			syntax.DurationVar(fs, &timeout, "timeout", 2*time.Minute, "longest `duration` of the check. Default: 2m")
			return func(ctx context.Context, _ []string) error {
				conf, err := config.LoadBucket(from)
				switch {
				case err != nil:
					return validate.Show(env, err)
				case conf.URL == "":
					return cli.Usagef("give -bucket-url, or -config with a bucket block")
				case timeout <= 0:
					return cli.Usagef("-timeout must be above 0")
				}
				ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("-timeout %s has passed", syntax.Duration(timeout)))
				defer cancel()
				if *format != cli.JSON {
					_, err := bucketcheck.Run(ctx, conf, env.Stdout)
					return err
				}
				result, err := bucketcheck.Run(ctx, conf, io.Discard)
				return errors.Join(err, cli.WriteJSON(env.Stdout, result))
			}
		},
	}
}
