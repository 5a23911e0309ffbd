package topicrestore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/replica/state/entry"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// AbortResult says what Abort has done.
type AbortResult struct {
	Topic     string `json:"topic"`
	IsAborted bool   `json:"aborted"` // false: the topic had no unfinished restore
	// IsMissing says that the cluster has no such topic after the abort.
	IsMissing bool `json:"topic_missing,omitempty"`
	// Replaced is as in Result.
	Replaced string `json:"replaced_backup,omitempty"`
}

// Abort ends the unfinished restore of the topic with that name in the cluster, and deletes what it has copied. That needs no work
// directory, since its machine may be lost. If dir names the restore's, Abort also removes the private node. It is idempotent.
func Abort(ctx context.Context, connect *cli.Connect, topic, dir string) (*AbortResult, error) {
	c, err := dialCluster(ctx, connect)
	if err != nil {
		return nil, err
	}
	defer c.close()
	d, err := c.describeWith(ctx, new(nodev1.DescribeRequest))
	if err != nil {
		return nil, err
	}
	result := &AbortResult{Topic: topic}
	for _, l := range d.GetLinks() {
		if l.GetRestore() && entry.MirrorOp(l.GetState()) == entry.Follow && l.GetPatterns()[0] == topic {
			if err := c.abort(ctx, l.GetPeer(), topic); err != nil {
				return nil, err
			}
			result.IsAborted = true
		}
	}
	after, err := c.describe(ctx, topic)
	if err != nil {
		return result, err
	}
	result.IsMissing = after.row(topic) == nil
	if dir == "" {
		return result, nil
	}
	result.Replaced, err = cleanAborted(dir, topic, d.GetClusterId())
	if err != nil {
		return result, fmt.Errorf("the work directory may still have records: %w", err)
	}
	return result, nil
}

// cleanAborted removes the private node, and returns the name of the backup that stays, or "".
func cleanAborted(path, topic, cluster string) (replaced string, err error) {
	if _, err := os.Stat(filepath.Join(path, stateFile)); errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	dir, err := openWorkDir(path)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, dir.close()) }()
	s := &dir.state
	asked := Options{Topic: s.Request.Topic, As: s.Request.As}
	if asked.name() != topic || s.Cluster != "" && s.Cluster != cluster {
		// That restore may be unfinished, and need its node.
		return "", fmt.Errorf("%s belongs to another restore: %s", path, s.Request)
	}
	if dir.hasReplaced() {
		replaced = dir.replacedFile()
	}
	s.IsImported = false
	if err := dir.save(); err != nil {
		return replaced, err
	}
	return replaced, dir.removeNode()
}
