// Package erasure erases records in a cluster and in the targets of its mirrors, and waits until they have left the
// files. Package erase does the work within one cluster.
package erasure

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/clients/erase"
	"github.com/logd-io/logd/internal/clients/leaderconn"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// Options says what to erase, and how long to wait.
type Options struct {
	Selection erase.Selection // without a topic, the members only remove what is deleted already
	Mirrors   []Mirror
	IsDryRun  bool
	Approve   func(found *Cluster) error // an error cancels the erasure; may be nil

	ShouldWait    bool
	WaitTimeout   time.Duration // 0: no limit
	HasOwnTimeout bool          // WaitTimeout includes backups and the bucket
}

// job is one run of Run or Compact.
type job struct {
	Options
	env     cli.Env // for progress and warnings
	connect *cli.Connect
}

// Run erases the selected records. Once they are erased in the cluster itself, it returns a result even with an error,
// which then says what may be left.
func Run(ctx context.Context, env cli.Env, connect *cli.Connect, o Options) (*Result, error) {
	j := &job{o, env, connect}
	// The mirrors come first, so that a mistake in a file is found before anything is erased.
	mirrors, err := openAll(o.Mirrors)
	defer mirrors.close()
	if err != nil {
		return nil, err
	}
	leader, err := connect.DialLeader()
	if err != nil {
		return nil, err
	}
	defer leader.Close()
	leader.LearnServers(ctx)
	source := j.newCluster(leader)
	if err := j.find(ctx, source, o.Selection); err != nil {
		return nil, err
	}
	if o.IsDryRun {
		if err := source.plan.CheckCopies(); err != nil {
			cli.Warn(env, "warning: "+cli.Explain(err).Error())
		}
		return newResult(source), nil
	}
	if source.plan != nil && o.Approve != nil {
		if err := o.Approve(source); err != nil {
			return nil, err
		}
	}
	return j.eraseEverywhere(ctx, source, mirrors)
}

func (j *job) eraseEverywhere(ctx context.Context, source *Cluster, mirrors openMirrors) (*Result, error) {
	if j.Selection.All {
		// Erasing everything trims the topic, and a copy stops if its source trims records that it lacks.
		for _, m := range mirrors {
			if _, err := j.awaitCopies(ctx, m, source); err != nil {
				return nil, fmt.Errorf("nothing was erased: mirror %s: %w", m.File, err)
			}
		}
	}
	// The source comes first. Otherwise a mirror could still copy a record after its target was searched.
	if err := source.run(ctx); err != nil {
		return nil, err
	}
	// From here on an error ends nothing: one broken target must not leave the records in the other targets.
	result := newResult(source)
	errs := []error{source.leftErr}
	for _, m := range mirrors {
		target, err := j.eraseInTarget(ctx, m, source)
		if target != nil {
			result.Mirrors = append(result.Mirrors, target)
			if target.leftErr != nil {
				errs = append(errs, fmt.Errorf("the target of mirror %s: %w", m.File, target.leftErr))
			}
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("the target of mirror %s may still have the records: %w", m.File, err))
		}
	}
	errs = append(errs, j.wait(ctx, source))
	result.noteRemains()
	return result, errors.Join(errs...)
}

// Compact compacts a topic, which is an erasure of no records, and waits for all members. It uses only o's timeout.
func Compact(ctx context.Context, env cli.Env, connect *cli.Connect, t *logv1.Topic, o Options) error {
	j := &job{o, env, connect}
	leader, err := j.connect.DialLeader()
	if err != nil {
		return err
	}
	defer leader.Close()
	leader.LearnServers(ctx)
	e := j.newCluster(leader)
	started, err := e.calls.Compact(ctx, t.GetName(), t.GetId())
	if err != nil {
		return err
	}
	e.ID = started.GetErasureId()
	if err := j.waitForDisks(ctx, e); err != nil {
		return fmt.Errorf("the compaction continues, and %w", err)
	}
	return nil
}

func (j *job) newCluster(leader *leaderconn.Client) *Cluster {
	return &Cluster{
		calls:  &erase.Cluster{Conn: leader.Conn(), Timeout: j.connect.Timeout, OnDelay: j.delayReporter()},
		Topics: []Topic{}, Pending: []PendingMember{},
	}
}

func (j *job) find(ctx context.Context, e *Cluster, s erase.Selection) (err error) {
	if s.Topic == "" {
		return nil
	}
	progress := cli.ShowCounter(j.env, "searching", "records")
	defer progress.Stop()
	e.calls.OnSearch = func(offsets uint64) { progress.Add(offsets) }
	e.plan, err = e.calls.Find(ctx, s)
	if err == nil {
		e.noteFound()
	}
	return err
}

func (e *Cluster) run(ctx context.Context) (err error) {
	var resp *logv1.EraseResponse
	if e.plan == nil {
		resp, err = e.calls.Purge(ctx)
	} else {
		resp, err = e.plan.Run(ctx)
		e.leftErr = cli.Explain(e.plan.Check())
		e.noteFound() // Run may have found copies that are newer than the search
	}
	e.ClusterID = resp.GetClusterId()
	e.ID = resp.GetErasureId()
	return err
}

func (e *Cluster) noteFound() {
	e.Topics = nil
	for _, f := range e.plan.Found() {
		e.Topics = append(e.Topics, Topic{f.Topic, f.Offsets.Count(), f.Offsets.String(), f.Tombstones.String(), f.TombstoneAge.Seconds(), f.CompactionLag.Seconds(), f.KeepsKeys})
	}
}
