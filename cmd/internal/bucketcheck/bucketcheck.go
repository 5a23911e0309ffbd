// Package bucketcheck tries what a cluster needs of its bucket, and finds out what the prefix contains.
package bucketcheck

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/pkg/agent"
)

// Result is the JSON of logd bucket check.
type Result struct {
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

// Run checks the bucket. It writes each finding to w at once, since a step may take long. After an error, the result
// has the findings so far.
func Run(ctx context.Context, conf config.Bucket, w io.Writer) (Result, error) {
	result := Result{URL: conf.URL, Passed: []string{}}
	err := result.run(ctx, conf, w)
	result.IsOK = err == nil
	if err != nil {
		result.Error = err.Error()
	}
	return result, err
}

func (c *Result) run(ctx context.Context, conf config.Bucket, w io.Writer) error {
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
func (c *Result) checkLifecycle(ctx context.Context, store bucket.Store, w io.Writer) {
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

func (c *Result) readContents(ctx context.Context, store bucket.Store) error {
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

func (c *Result) contents() string {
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
