package topics

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/logd-io/logd/internal/node/authz"
	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/kafkaconf"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// kafkaChange is one call of ChangeTopics.
type kafkaChange struct {
	*Kafka
	by   call.Caller
	name string
	req  *nodev1.ChangeTopicsRequest
	resp *nodev1.ChangeTopicsResponse
}

// ChangeTopics creates, grows, configures, trims or deletes a topic. A refusal is part of the response. An error that a
// retry may cure is the call's status. That includes NOT_SENT for an update that another has overtaken: the proxy repeats
// the call, which derives the update again.
func (k *Kafka) ChangeTopics(ctx context.Context, req *nodev1.ChangeTopicsRequest) (*nodev1.ChangeTopicsResponse, error) {
	c := kafkaChange{Kafka: k, by: call.CallerOf(ctx), name: req.GetTopic(), req: req, resp: new(nodev1.ChangeTopicsResponse)}
	err := c.run(ctx)
	if err == nil {
		return c.resp, nil
	}
	refusal := c.refusal(err)
	if errors.Is(kafkaerr.Admin.CodeOf(refusal), kerr.RequestTimedOut) {
		return nil, refusal
	}
	return &nodev1.ChangeTopicsResponse{Topic: &nodev1.KafkaTopicDescription{Error: kafkaerr.Admin.ToProto(refusal)}}, nil
}

// refusal returns err as kafkaerr knows it.
func (c *kafkaChange) refusal(err error) error {
	if errors.As(err, new(*kafkaerr.Error)) {
		return err
	}
	status := c.Errors.StatusFor(c.by, nodev1.Kafka_ChangeTopics_FullMethodName, err)
	info, _ := apierr.From(status)
	field := info.Metadata[apierr.KeyField]
	switch {
	case field == "partitions", field == "append_only":
		return kafkaerr.New(kerr.PolicyViolation, "%s", info.Message)
	case field == "keys", field == "keep_unfinished", hasVerdict(err, machine.CompactsJobs):
		return kafkaerr.New(kerr.InvalidConfig, "%s", info.Message)
	case hasVerdict(err, machine.NotCreated) && !c.req.GetCreate().GetImplicit():
		// Clients would retry the code of a missing topic.
		return kafkaerr.New(kerr.PolicyViolation, "%s", info.Message)
	case hasVerdict(err, machine.TooFast) && c.req.GetCreate().GetImplicit():
		// The limit ends within a minute, and producers keep their records for longer.
		return kafkaerr.New(kerr.LeaderNotAvailable, "%s", info.Message)
	}
	return status
}

func hasVerdict(err error, v machine.Verdict) bool {
	refused, ok := errors.AsType[*replica.TopicError](err)
	return ok && refused.Verdict == v
}

func (c *kafkaChange) run(ctx context.Context) error {
	if err := record.CheckBareTopic(c.name); err != nil {
		return kafkaerr.New(kerr.InvalidTopicException, "%v", err)
	}
	if c.req.GetCreate() != nil {
		return c.create(ctx, c.req.GetCreate())
	}
	if !c.isManager() {
		return c.by.DenyAdmin(fmt.Sprintf("changing, trimming or deleting topic %q", c.name), c.name)
	}
	checkLoads := c.Catalog.WatchLoads()
	if err := c.Progress.ConfirmLeader(ctx); err != nil {
		return err
	}
	t, err := c.findFirst()
	if err := checkLoads(); err != nil {
		return err
	}
	if err == nil && c.req.GetTopicId() != 0 && c.req.GetTopicId() != t.ID {
		err = apierr.TopicNotFound{Topic: c.name}
	}
	c.resp.Topic = &nodev1.KafkaTopicDescription{Id: t.ID, Partitions: c.partitionCount(&t)}
	switch {
	case errors.As(err, new(apierr.TopicNotFound)) && c.req.GetDelete() != nil && c.req.GetRetry():
		return nil // the topic with that id is gone, whoever has deleted it
	case err != nil:
		return err
	case c.req.GetConfigure() != nil:
		return c.configure(ctx, &t, c.req.GetConfigure())
	case c.req.GetGrow() != nil:
		return c.grow(ctx, &t, c.req.GetGrow())
	case c.req.GetTrim() != nil:
		return c.trim(ctx, &t, c.req.GetTrim())
	case c.req.GetDelete() != nil:
		return c.delete(ctx, &t)
	}
	return apierr.Invalid{Field: "change", Why: "this version knows no such change"}
}

func (c *kafkaChange) isManager() bool { return c.by.Grant.Can(c.name, authz.Admin, authz.Manage) }

// findFirst returns partition 0.
func (c *kafkaChange) findFirst() (catalog.Topic, error) {
	t, err := c.Catalog.Find(c.name)
	if errors.Is(err, catalog.ErrNotFound) {
		return t, apierr.TopicNotFound{Topic: c.name}
	}
	return t, err
}

func (c *kafkaChange) configure(ctx context.Context, t *catalog.Topic, req *nodev1.ChangeTopicsRequest_Configure) error {
	alter := bothSettings(t).Alter
	if req.GetReplace() {
		alter = bothSettings(t).Replace
	}
	edits := kafkaEdits(req.GetEdits())
	to, err := alter(edits)
	if err != nil {
		return kafkaerr.New(kerr.InvalidConfig, "%v", err)
	}
	return c.update(ctx, t, to.Under(c.clusterFor(c.name), bothSettings(t), edits))
}

// warnOfMinInSync tells the operator that a client asks for more copies than an acknowledgement has. A refusal would stop the
// applications that declare the usual 2 wherever they run, also on a single server.
func (c *kafkaChange) warnOfMinInSync(from, to kafkaconf.Topic) {
	majority := c.voters()/2 + 1
	if wanted := to.MinInSync(); wanted > majority && wanted != from.MinInSync() {
		c.Errors.Logger.Warn("a topic's min.insync.replicas exceeds the majority of voters for which an acknowledgement waits; add voters for more copies",
			"topic", c.name, "min_insync_replicas", wanted, "majority", majority)
	}
}

func (c *kafkaChange) grow(ctx context.Context, t *catalog.Topic, req *nodev1.ChangeTopicsRequest_Grow) error {
	has := int32(t.Config.PartitionCount())
	switch wanted := req.GetPartitions(); {
	case wanted == has && c.req.GetRetry():
		return nil
	case wanted <= has || wanted > record.MaxPartitions:
		return kafkaerr.New(kerr.InvalidPartitions, "topic %q cannot go from %d to %d partitions: the count must rise, up to %d",
			c.name, has, wanted, record.MaxPartitions)
	case req.Assignments != nil && req.GetAssignments() != wanted-has:
		return kafkaerr.New(kerr.InvalidReplicaAssignment, "%d new partitions have %d assignments; omit those", wanted-has, req.GetAssignments())
	}
	to := bothSettings(t)
	to.Config.Partitions = uint32(req.GetPartitions())
	return c.update(ctx, t, to)
}

// update gives t new settings, unless it has changed since it was read.
func (c *kafkaChange) update(ctx context.Context, t *catalog.Topic, to kafkaconf.Topic) error {
	fields := t.Config.Diff(to.Config)
	err := cmp.Or(c.checkBlock(c.name, to.Config, fields), replica.CheckUpdate(&t.Topic, to.Config, fields), replica.CheckGrowth(c.Catalog, &t.Topic, to.Config))
	if err == nil {
		err = c.checkKeepsAsMuch(ctx, c.name, to.Config, fields)
	}
	switch {
	case err != nil:
		return err
	case fields&record.SetsKeys != 0 && to.Config.Keys == record.KeysNewest && c.servesQueues(c.name):
		return &replica.TopicError{Topic: c.name, Verdict: machine.CompactsJobs}
	case c.req.GetValidateOnly() || to == bothSettings(t):
		return nil
	}
	c.by.Audit(to.Config.LogPairs(fields, "change", "set", "topic", c.name, "kafka_settings", auditedPairs(to))...)
	c.warnOfMinInSync(bothSettings(t), to)
	return c.Changes.ChangeKafkaTopic(ctx, entry.TopicChange{
		Op: entry.Update, Name: c.name, ID: t.ID, Config: record.TopicConfig{}.With(to.Config, fields), Fields: fields, KafkaSettings: to.Pairs,
		IsDerived: true, FromConfig: t.Config, FromSettings: t.KafkaSettings,
	})
}

func (c *kafkaChange) trim(ctx context.Context, first *catalog.Topic, req *nodev1.ChangeTopicsRequest_Trim) error {
	rows, err := c.Catalog.Rows(c.name)
	if errors.Is(err, catalog.ErrRestoring) {
		return err
	}
	partition := int(req.GetPartition())
	// Dead letters may lack some partitions, so the number is no index.
	at := slices.IndexFunc(rows, func(t catalog.Topic) bool { return t.Name == record.RowName(c.name, partition) })
	if at < 0 || rows[0].ID != first.ID {
		return kafkaerr.New(kerr.UnknownTopicOrPartition, "topic %q has no partition %d", c.name, partition)
	}
	if err := c.checkRemoval(ctx, c.name, "a trim"); err != nil {
		return err
	}
	t := rows[at]
	before := req.GetBefore()
	if before == -1 {
		before = int64(t.Next)
	}
	c.resp.Offset = before
	switch {
	case !bothSettings(first).CanTrim():
		return kafkaerr.New(kerr.PolicyViolation, "topic %q has cleanup.policy=compact; deleting by offset needs compact,delete", c.name)
	case before < 0 || before > int64(t.Next):
		return kafkaerr.New(kerr.OffsetOutOfRange, "offset %d is not from 0 to %d, the end of %q; -1 deletes all records", before, t.Next, t.Name)
	case c.req.GetValidateOnly():
		return nil
	}
	c.by.Audit("change", "trim", "topic", t.Name, "before", before)
	if err := c.Replica.TrimTopic(ctx, t.Name, t.ID, record.Offset(before)); err != nil {
		return err
	}
	if lowest, err := c.Catalog.Records.Lowest(t.NoWait()); err == nil { // earlier deletions may have gone further
		c.resp.Offset = max(before, int64(lowest))
	}
	return nil
}

func (c *kafkaChange) delete(ctx context.Context, t *catalog.Topic) error {
	if _, ok := c.DeclaredTopic(c.name); ok {
		return declaredTopicError(c.name, "remove it")
	}
	if err := c.checkRemoval(ctx, c.name, "deleting it"); err != nil {
		return err
	}
	if c.req.GetValidateOnly() {
		return nil
	}
	c.by.Audit("change", "delete", "topic", c.name)
	return c.Changes.ChangeKafkaTopic(ctx, entry.TopicChange{Op: entry.Delete, Name: c.name, ID: t.ID})
}
