// Package topicrestore is logd topic restore. It brings one topic back into a running cluster, from a backup or from a restore
// point in a bucket. It imports the topic into a private node, applies the erasures there, and mirrors it into the cluster.
// DESIGN.md has the steps and the rules.
package topicrestore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"time"
	"uuid"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// Options says what to restore.
type Options struct {
	Topic   string // its name in the source
	As      string // its name in the cluster; "": the same
	Source  Source
	WorkDir string

	// Erasures are applied before any record reaches the cluster. Nil asserts that there were none since the source was made,
	// which the cluster checks.
	Erasures  *Erasures
	RetainAge *time.Duration // replaces the topic's age; may be nil
	// JumpTo is the record.JumpTarget for the partitions whose end the cluster does not know; 0: they continue where the source ends.
	JumpTo  record.Offset
	Replace bool // allows the deletion of the present topic and its dead letters

	// Approve is called before the cluster changes, and an error cancels the restore. A resumed restore does not ask again.
	Approve func(*Plan) error
	// OnStep is called before each step, and may be nil.
	OnStep func(Step)
	// Listen replaces net.Listen for the private node, for tests in virtual time. It may be nil.
	Listen func(network, address string) (net.Listener, error)
}

// name returns the topic's name in the cluster.
func (o *Options) name() string { return cmp.Or(o.As, o.Topic) }

// Check returns an error unless the names are valid.
func (o *Options) Check() error {
	return cmp.Or(record.CheckBareTopic(o.Topic), entry.CheckRestoredName(o.name()))
}

// Step is a step of a restore, in words for people.
type Step string

// The steps, in their order. A restore skips those that it does not need.
const (
	Importing Step = "importing the topic into the work directory"
	Erasing   Step = "applying the erasures"
	Fencing   Step = "fencing the topic's clients"
	Awaiting  Step = "waiting for the topic's open transactions; logd transaction abort ends one"
	Saving    Step = "backing up the present topic as " + replacedFile + " in the work directory"
	Deleting  Step = "deleting the present topic"
	Copying   Step = "copying the topic into the cluster"
	Promoting Step = "opening the topic to its clients"
	Cleaning  Step = "removing the private node"
)

// Result describes a finished restore.
type Result struct {
	*Plan
	// Replaced names the backup of what the restore has deleted, if anything.
	Replaced string `json:"replaced_backup,omitempty"`
	// Continues has the partitions whose new records follow a gap.
	Continues []Continuation `json:"continues,omitempty"`
	// WasFinished says that an earlier run has finished the restore.
	WasFinished bool `json:"was_finished,omitempty"`
}

// job is one run of Run.
type job struct {
	Options
	env     cli.Env // for progress
	dir     *workDir
	cluster *cluster
	node    *privateNode // nil until it is needed
}

// Run restores the topic, or resumes the restore in the work directory. connect leads to a node, with an administrator's certificate.
func Run(ctx context.Context, env cli.Env, connect *cli.Connect, o Options) (_ *Result, err error) {
	if err := o.Check(); err != nil {
		return nil, err
	}
	j := &job{Options: o, env: env}
	j.cluster, err = dialCluster(ctx, connect)
	if err != nil {
		return nil, err
	}
	defer j.cluster.close()
	j.dir, err = openWorkDir(o.WorkDir)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, j.stopNode(), j.dir.close()) }()
	return j.run(ctx)
}

func (j *job) run(ctx context.Context) (*Result, error) {
	asked, err := j.request()
	if err != nil {
		return nil, err
	}
	present, err := j.cluster.describe(ctx, j.name())
	if err != nil {
		return nil, err
	}
	// The cluster's link, and not the work directory, says how far a restore has come. So no kill can set the two apart.
	saved := &j.dir.state
	isSame := saved.Request == asked
	switch link := present.linkState(saved.Peer); {
	case saved.Cluster != "" && saved.Cluster != present.GetClusterId():
		return nil, fmt.Errorf("%s belongs to a restore in cluster %s, but -address leads to cluster %s; correct that, or give another -work-dir",
			j.WorkDir, saved.Cluster, present.GetClusterId())
	case link == entry.Follow && !isSame:
		return nil, fmt.Errorf("%s has an unfinished restore with other arguments: %s. Repeat it with those, or end it with -abort", j.WorkDir, saved.Request)
	case link == entry.Follow:
		return j.resume(ctx)
	case link == entry.Promote && isSame && present.isRestoredBy(saved.Peer):
		return j.finish(ctx, true)
	case j.dir.hasReplaced():
		return nil, fmt.Errorf("%s has the backup of a topic that an earlier restore has replaced; give another -work-dir, or move that file away", j.dir.replacedFile())
	case link != 0, !isSame, !saved.IsImported:
		if err := j.importAnew(ctx, asked, present); err != nil {
			return nil, err
		}
	}
	err = j.begin(ctx)
	if errors.Is(err, errUnlistedErasures) {
		err = errors.Join(err, j.discardImport())
	}
	if err != nil {
		return nil, err
	}
	return j.resume(ctx)
}

// discardImport deletes an import that has erased records. No further run could use it, since that needs a list.
func (j *job) discardImport() error {
	j.dir.state.IsImported = false
	// The state goes first, as in importAnew.
	if err := errors.Join(j.stopNode(), j.dir.save()); err != nil {
		return err
	}
	return j.dir.removeNode()
}

// importAnew replaces whatever the work directory has.
func (j *job) importAnew(ctx context.Context, asked request, present *description) error {
	// An import can take hours, so the refusals that need no source come first.
	if _, err := j.checkPresent(ctx, present); err != nil {
		return err
	}
	j.step(Importing)
	j.dir.state = state{Request: asked, Peer: uuid.New().String()}
	// The state goes first. With the old one, a further run would take half a deleted node for a whole import.
	if err := j.dir.save(); err != nil {
		return err
	}
	if err := j.dir.removeNode(); err != nil {
		return err
	}
	origin, err := j.importTopic(ctx)
	if err != nil {
		return err
	}
	j.dir.state.Origin = origin
	j.dir.state.IsImported = true
	return j.dir.save()
}

// begin takes the restore from its import to its link. Nothing in the cluster changes before its last call.
func (j *job) begin(ctx context.Context) error {
	if err := j.startNode(ctx); err != nil {
		return err
	}
	if err := j.applyErasures(ctx); err != nil {
		return err
	}
	plan, err := j.makePlan(ctx)
	if err != nil {
		return err
	}
	if err := j.Approve(plan); err != nil {
		return err
	}
	// The operator may have taken long to answer.
	now, err := j.makePlan(ctx)
	if err != nil {
		return err
	}
	if now.lastErasure != plan.lastErasure {
		return errNewErasure
	}
	imported, err := j.imported(ctx)
	if err != nil {
		return err
	}
	j.step(Fencing)
	j.dir.state.Cluster = now.Cluster
	j.dir.state.Plan = now
	j.dir.state.MayReplace = j.Replace
	if err := j.dir.save(); err != nil {
		return err
	}
	return j.cluster.follow(ctx, j.dir.state.Peer, j.name(), imported.GetNextTopicId(), now.lastErasureOfTarget)
}

// resume takes the restore from its link to its end.
func (j *job) resume(ctx context.Context) (*Result, error) {
	for _, step := range []func(context.Context) error{j.startNode, j.clear, j.copy, j.promote} {
		err := step(ctx)
		if errors.Is(err, errAborted) {
			return nil, err
		}
		if err != nil {
			return nil, fmt.Errorf("%w\nThe restore is unfinished, and the clients of topic %q wait. Repeat the command to resume it, or end it with -abort", cli.Explain(err), j.name())
		}
	}
	return j.finish(ctx, false)
}

func (j *job) promote(ctx context.Context) error {
	j.step(Promoting)
	return j.cluster.end(ctx, j.promotion())
}

func (j *job) finish(ctx context.Context, wasFinished bool) (*Result, error) {
	j.step(Cleaning)
	if err := errors.Join(j.stopNode(), j.dir.removeNode()); err != nil {
		return nil, fmt.Errorf("the topic is restored, but the work directory still has its records: %w", err)
	}
	result := &Result{Plan: j.dir.state.Plan, WasFinished: wasFinished}
	if j.dir.hasReplaced() {
		result.Replaced = j.dir.replacedFile()
	}
	var err error
	if result.Continues, err = j.continuations(ctx); err != nil {
		return nil, fmt.Errorf("the topic is restored, but its next offsets are unknown; repeat the command to see them: %w", err)
	}
	return result, nil
}

func (j *job) step(s Step) {
	if j.OnStep != nil {
		j.OnStep(s)
	}
}
