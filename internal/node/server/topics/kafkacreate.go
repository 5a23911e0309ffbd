package topics

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/logd-io/logd/internal/node/authz"
	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/kafkaconf"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/apiconf"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// internalTopics are the topics in which Kafka keeps its own state, each with the reason why its clients cannot create it
// here. Monitors such as Burrow ask for them, and would take an empty one for a cluster in which nothing happens. A topic that
// has such a name already is an ordinary one.
var internalTopics = map[string]string{
	"__consumer_offsets":  "logd keeps the groups' offsets in cursors, so this topic would stay empty; use OffsetFetch, or the metrics about groups",
	"__transaction_state": "logd keeps transactions in its replicated state, so this topic would stay empty; use ListTransactions",
	"__share_group_state": "logd has no share groups, so this topic would stay empty",
}

func (c *kafkaChange) create(ctx context.Context, req *nodev1.ChangeTopicsRequest_Create) error {
	isManaged := c.isManager() && !req.GetImplicit() // a manager's write to a misspelt name still obeys topics.create
	if !isManaged {
		if err := c.permitProducer(req); err != nil {
			return err
		}
	}
	checkLoads := c.Catalog.WatchLoads()
	if err := c.Progress.ConfirmLeader(ctx); err != nil {
		return err
	}
	t, err := c.Catalog.Find(c.name)
	// Metadata returns the description of a topic that exists, so that must not come from an older checkpoint (KF13).
	if err := checkLoads(); err != nil {
		return err
	}
	wanted, invalid := newKafkaTopic(req, c.clusterFor(c.name))
	// Applications create their topics at each start, and go on if those exist. So that comes before other refusals.
	switch {
	case errors.Is(err, catalog.ErrNotFound):
	case err != nil:
		return err
	case req.GetImplicit(), c.req.GetRetry() && invalid == nil && bothSettings(&t) == wanted && c.isUnwritten():
		c.describeCreated(&t)
		return nil
	default:
		return apierr.TopicExists{Topic: c.name}
	}
	if err := cmp.Or(c.refuseInternalTopic(req), invalid); err != nil {
		return err
	}
	change := entry.TopicChange{Op: entry.Create, Name: c.name, Config: wanted.Config, KafkaSettings: wanted.Pairs, IsImplicit: req.GetImplicit()}
	if !isManaged {
		change.Creator = c.by.Creator(record.Part{Topic: c.name})
	}
	if err := c.checkCreation(&change); err != nil {
		return err
	}
	if c.req.GetValidateOnly() {
		c.describeCreated(&catalog.Topic{Topic: machine.Topic{Name: c.name, Config: wanted.Config, KafkaSettings: wanted.Pairs}})
		return nil
	}
	if isManaged { // auditing every client would crowd out operators' lines
		c.by.Audit(wanted.Config.LogPairs(wanted.Config.NonZero(), "change", "create", "topic", c.name, "kafka_settings", auditedPairs(wanted))...)
	}
	if err := c.commitCreation(ctx, change, checkLoads); err != nil {
		return err
	}
	c.warnOfMinInSync(kafkaconf.Topic{}, wanted)
	return nil
}

func (c *kafkaChange) refuseInternalTopic(req *nodev1.ChangeTopicsRequest_Create) error {
	switch why := internalTopics[c.name]; {
	case why == "":
		return nil
	case req.GetImplicit():
		return apierr.TopicNotFound{Topic: c.name, Why: why}
	default:
		return kafkaerr.New(kerr.PolicyViolation, "topic %q is Kafka's own, and is not created: %s", c.name, why)
	}
}

func (c *kafkaChange) permitProducer(req *nodev1.ChangeTopicsRequest_Create) error {
	if req.GetImplicit() && !c.by.Grant.Can(c.name, authz.Produce) {
		// Consumers ask for the creation by default. A denial would stop one that starts before its producer.
		return apierr.TopicNotFound{Topic: c.name, Why: cmp.Or(internalTopics[c.name], "creating it needs the permission produce")}
	}
	_, err := c.by.Permit(c.name, authz.Produce)
	return err
}

func newKafkaTopic(req *nodev1.ChangeTopicsRequest_Create, cluster kafkaconf.Cluster) (kafkaconf.Topic, error) {
	edits := kafkaEdits(req.GetSettings())
	t, err := kafkaconf.Topic{}.Alter(edits)
	if err != nil {
		return t, kafkaerr.New(kerr.InvalidConfig, "%v", err)
	}
	count := req.GetPartitions()
	if count < 1 || count > record.MaxPartitions {
		return t, kafkaerr.New(kerr.InvalidPartitions, "a topic has from 1 to %d partitions, not %d", record.MaxPartitions, count)
	}
	t.Config.Partitions = record.PartitionsField(uint32(count))
	return t.Under(cluster, kafkaconf.Topic{}, edits).WithFactor(int(req.GetReplicationFactor())), nil
}

// isUnwritten reports whether no partition has had a record. Otherwise a topic may be someone else's, and a retry's
// success would hide that.
func (c *kafkaChange) isUnwritten() bool {
	rows, err := c.Catalog.Rows(c.name)
	return err == nil && !slices.ContainsFunc(rows, func(t catalog.Topic) bool { return t.Next > 0 })
}

// checkCreation returns the refusals that need no entry. Clients repeat a refused creation many times a second.
func (c *kafkaChange) checkCreation(change *entry.TopicChange) error {
	usage := c.Catalog.Usage()
	switch native := change.Config.NonZero() &^ apiconf.ProducersFields; {
	case native != 0 && !c.isManager():
		// Settings decide which records are deleted, so the permission to produce is not enough.
		return c.by.DenyAdmin(fmt.Sprintf("setting %s of topic %q", native, c.name), c.name)
	case change.Creator != 0 && c.Catalog.Limits().NoCreate:
		return &replica.TopicError{Topic: c.name, Verdict: machine.NotCreated}
	case usage.MaxTopics > 0 && usage.Topics+change.Config.PartitionCount() > usage.MaxTopics:
		return &replica.TopicError{Topic: c.name, Verdict: machine.TooMany}
	}
	return cmp.Or(change.Check(), c.checkBlock(c.name, change.Config, change.Config.NonZero()))
}

func (c *kafkaChange) commitCreation(ctx context.Context, change entry.TopicChange, checkLoads func() error) error {
	err := c.Changes.ChangeKafkaTopic(ctx, change)
	if err != nil && !(change.IsImplicit && hasVerdict(err, machine.Exists)) {
		return err
	}
	t, err := c.findFirst()
	switch err := cmp.Or(checkLoads(), err); {
	case errors.Is(err, catalog.ErrRestoring):
		return call.OutcomeError(err)
	case err != nil:
		return err
	default:
		c.describeCreated(&t)
		return nil
	}
}

func (c *kafkaChange) describeCreated(t *catalog.Topic) {
	c.resp.Topic = c.description(t, &nodev1.DescribeTopicsRequest{WithSettings: !c.req.GetCreate().GetImplicit()})
}

// auditedPairs returns the pairs on one line.
func auditedPairs(t kafkaconf.Topic) string {
	return strings.Join(strings.Fields(string(t.Pairs)), " ")
}
