package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/logd-io/logd/cmd/internal/validate"
	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/internal/syntax"
	"github.com/logd-io/logd/pkg/agent"
	"github.com/logd-io/logd/pkg/replica/bucket"
	"github.com/logd-io/logd/pkg/replica/bucket/s3"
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
				result := bucketCheck{URL: conf.URL, Passed: []string{}}
				if *format != cli.JSON {
					return result.run(ctx, conf, env.Stdout)
				}
				if err = result.run(ctx, conf, io.Discard); err != nil {
					result.Error = err.Error()
				}
				result.IsOK = err == nil
				return errors.Join(err, cli.WriteJSON(env.Stdout, result))
			}
		},
	}
}

// bucketCheck is the result of logd bucket check.
type bucketCheck struct {
	URL           string    `json:"url"`
	IsOK          bool      `json:"ok"`
	Passed        []string  `json:"passed"`
	IsEmpty       bool      `json:"empty"`
	ClusterID     string    `json:"cluster_id,omitempty"`
	RestorePoint  time.Time `json:"restore_point,omitzero"`
	HasConflict   bool      `json:"conflict"`
	LifecycleRule string    `json:"lifecycle_rule,omitempty"`
	Warnings      []string  `json:"warnings,omitempty"`
	Error         string    `json:"error,omitempty"`
}

// run fills in c, and writes each finding to w at once, since a step may take long.
func (c *bucketCheck) run(ctx context.Context, conf config.Bucket, w io.Writer) error {
	store, err := agent.OpenBucket(conf, nil)
	if err != nil {
		return err
	}
	defer store.Close()
	fmt.Fprintf(w, "==> Checking %s at %s\n", store.URL(), store.Endpoint())
	c.Warnings = store.Warnings()
	for _, warning := range c.Warnings {
		fmt.Fprintf(w, "==> Warning: %s\n", warning)
	}
	failed := bucket.Check(ctx, store, func(step string) {
		c.Passed = append(c.Passed, step)
		fmt.Fprintf(w, "    ok: %s\n", step)
	})
	// Credentials that may only read still show the restore point.
	if err := c.readContents(ctx, store); err != nil {
		return cmp.Or(failed, err)
	}
	if c.HasConflict {
		failed = errors.Join(failed, fmt.Errorf("two clusters have written to %s. Stop all but one, the owner; logd status on each leader says which that is. "+
			"If no owner runs, the bucket may have the last copy, which logd restore reads. The others need a copy of %s in another prefix, "+
			"or they lose their evicted records. Then delete only the object %s", store.URL(), bucket.PacksDir, bucket.ConflictName))
	}
	_, err = fmt.Fprintf(w, "==> The prefix %s\n", c.contents())
	c.checkLifecycle(ctx, store, w)
	return errors.Join(failed, err)
}

// checkLifecycle only warns, since a rule is harmless if retention ends earlier.
func (c *bucketCheck) checkLifecycle(ctx context.Context, store bucket.Store, w io.Writer) {
	expiry, err := bucket.FindExpiry(ctx, store)
	c.LifecycleRule = expiry.Rule
	switch {
	case expiry.IsSet():
		fmt.Fprintf(w, "==> Warning: the lifecycle rule %q deletes objects of this prefix, one of them on %s. Exempt the prefix from it.\n"+
			"    Records that are retained for longer stay on the nodes' disks, and a restore may lack them.\n", expiry.Rule, expiry.Date())
	case err != nil:
		fmt.Fprintf(w, "==> Warning: cannot tell whether a lifecycle rule applies: %v\n", err)
	}
}

func (c *bucketCheck) readContents(ctx context.Context, store bucket.Store) error {
	_, _, err := store.Load(ctx, bucket.ConflictName)
	c.HasConflict = err == nil
	if err != nil && !errors.Is(err, bucket.ErrNotFound) {
		return err
	}
	head, err := bucket.ReadHead(ctx, store)
	c.ClusterID = head.Cluster
	if len(head.Points) > 0 {
		c.RestorePoint = head.Points[len(head.Points)-1].Time.UTC()
	}
	if err != nil || head.Version != "" {
		return err
	}
	for o, err := range store.List(ctx, "") {
		if err != nil || !strings.HasPrefix(o.Name, bucket.ProbesDir) {
			return err
		}
	}
	c.IsEmpty = true
	return nil
}

func (c *bucketCheck) contents() string {
	switch {
	case c.IsEmpty:
		return "is empty"
	case c.ClusterID == "":
		return "has objects, but no cluster's head. A new cluster should get an empty prefix"
	case c.RestorePoint.IsZero():
		return "belongs to cluster " + c.ClusterID + ", and has no restore point yet"
	}
	return "belongs to cluster " + c.ClusterID + ", with a restore point of " + c.RestorePoint.Format(time.RFC3339)
}
