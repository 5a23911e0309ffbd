package entry

import (
	"cmp"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/wire/record"
)

// The control entries about topics. Ages and times are nanoseconds.
//
//	topic   type 6 | op u8 | name length u8 | name | id u64 | configuration | first offset u64
//	        | creator u64 | time i64
//	floors  type 7 | {age i64, position u64}...
//	row     type 13 | the message of TopicChange.fields; for a change that needs format 3
const (
	controlTopic    = 6
	controlFloors   = 7
	controlTopicRow = 13
)

// Op is the kind of a TopicChange.
type Op uint8

// The changes of a topic.
const (
	Create Op = iota + 1
	Update
	Delete
	Start // makes First the next offset of an empty topic, and creates the topic if it is missing
	Trim  // raises the topic's floor
)

// TopicChange creates, changes or deletes a topic with all its partitions. Start, Trim and an import's Create, which has an
// ID, apply to only the named row.
type TopicChange struct {
	Op      Op
	Name    string
	ID      uint64             // Update, Delete, Trim: the id that the topic must have; 0: any. Create: the lowest id that it may get
	Config  record.TopicConfig // Create, Update
	Fields  record.TopicFields // Update: the fields of Config to set
	First   record.Offset      // Create, Start: the offset of the first record. Trim: the pins below it go
	Floor   record.Position    // Trim: the leader has looked the offset up, since the state machine reads no index
	Creator uint64             // Create: as in Batch
	Time    int64              // the leader's clock, unix ns

	// AppendOnlyFrom is for an import's Create of an append-only topic: the offset that the original reported.
	AppendOnlyFrom record.Offset

	// IsKafka marks the change of a Kafka client. Its Update replaces the topic's KafkaSettings, and its Delete does not
	// block the name.
	IsKafka       bool
	KafkaSettings record.KafkaSettings // Create, and Update with IsKafka
	// IsImplicit makes a Kafka client's Create follow the rules of a write to a missing topic. From format 5 on, it gives an
	// existing topic of dead letters the partitions that are missing below its last one.
	IsImplicit bool
	// IsDerived makes a Kafka client's Update apply only while the topic has the settings from which the leader derived it.
	IsDerived    bool
	FromConfig   record.TopicConfig
	FromSettings record.KafkaSettings

	Checked *CutCheck // Trim, in a topic with keys and partitions

	// HasTransactions is for an import's Create of a partition in which aborts may have left holes.
	HasTransactions bool
}

func (c *TopicChange) String() string {
	switch c.Op {
	case Create:
		return fmt.Sprintf("create topic %s at offset %d, %s", c.Name, c.First, c.Config)
	case Start:
		return fmt.Sprintf("start topic %s at offset %d", c.Name, c.First)
	case Trim:
		return fmt.Sprintf("trim topic %s below position %d", c.Name, c.Floor)
	case Update:
		return fmt.Sprintf("set topic %s to %s", c.Name, c.Config)
	}
	return "delete topic " + c.Name
}

// Check returns a *record.InvalidError unless nodes can apply the change.
func (c *TopicChange) Check() error {
	switch err := c.Config.Check(); {
	case err != nil:
		return err
	case c.Op == Update && (c.Fields == 0 && !c.IsKafka || c.Fields > record.KnownTopicFields):
		return &record.InvalidError{Field: "retain_seconds", Why: "an update of a topic must set it, or another property"}
	case c.Op == Create && c.ID > math.MaxInt64:
		return &record.InvalidError{Field: "topic_id", Why: "the id is too large"}
	case c.Op == Start && c.First > maxStartOffset:
		return &record.InvalidError{Field: "offset", Why: fmt.Sprintf("the start offset %d exceeds the limit of 2^62", c.First)}
	case c.Op == Delete && c.Name == record.DefaultTopic:
		return &record.InvalidError{Field: "topic", Why: `"default" cannot be deleted`}
	case len(c.KafkaSettings) > record.MaxKafkaSettings:
		return &record.InvalidError{Field: "kafka_settings", Why: fmt.Sprintf("%d bytes exceed the limit of %d", len(c.KafkaSettings), record.MaxKafkaSettings)}
	}
	return cmp.Or(record.CheckTopic(c.Name), c.checkPartitions())
}

func (c *TopicChange) checkPartitions() error {
	isDead := strings.HasSuffix(c.Name, record.DeadSuffix)
	isForRow := c.Op == Start || c.Op == Trim || c.Op == Create && c.ID != 0
	_, partition, _ := record.SplitPartition(c.Name)
	switch {
	case c.Config.Partitions == 1:
		return &record.InvalidError{Field: "partitions", Why: "one partition is stored as 0"}
	case c.Config.IsPartitioned() && (isDead || c.Name == record.DefaultTopic):
		return &record.InvalidError{Field: "partitions", Why: fmt.Sprintf(
			`topic %q cannot have %d: "default" and names that end in %q have one; use another name`, c.Name, c.Config.Partitions, record.DeadSuffix)}
	case isForRow && partition > 0:
		return nil
	}
	return CheckWholeTopic(c.Name)
}

// CheckWholeTopic returns a *record.InvalidError for the name of a partition.
func CheckWholeTopic(name string) error {
	if base, _, isPartition := record.SplitPartition(name); isPartition {
		return &record.InvalidError{Field: "topic", Why: fmt.Sprintf("%q is one partition, and this call applies to all: use %q", name, base)}
	}
	return nil
}

// ChangeTopic returns the control entry of a change that Check accepts.
func ChangeTopic(c TopicChange) []byte {
	if c.NeedsTables() {
		return row.Append([]byte{kindControl, controlTopicRow}, &c, (*TopicChange).fields)
	}
	b := AppendName([]byte{kindControl, controlTopic, byte(c.Op)}, c.Name)
	return AppendU64(AppendTopicConfig(AppendU64(b, c.ID), c.Config), uint64(c.First), c.Creator, uint64(c.Time))
}

func (c *TopicChange) fields(codec *row.Codec) {
	codec.String(1, &c.Name)
	row.Int(codec, 2, &c.ID)
	row.Int(codec, 3, &c.Floor)
	row.Int(codec, 4, &c.Op)
	row.Message(codec, 5, &c.Config, TopicConfigFields)
	row.Int(codec, 6, &c.Fields)
	row.Int(codec, 7, &c.First)
	row.Int(codec, 8, &c.Creator)
	row.Int(codec, 9, &c.Time)
	row.Int(codec, 10, &c.AppendOnlyFrom)
	codec.Bool(11, &c.IsKafka)
	codec.String(12, (*string)(&c.KafkaSettings))
	codec.Bool(13, &c.IsImplicit)
	codec.Bool(14, &c.IsDerived)
	row.Message(codec, 15, &c.FromConfig, TopicConfigFields)
	codec.String(16, (*string)(&c.FromSettings))
	row.Optional(codec, 17, &c.Checked, (*CutCheck).fields)
	codec.Bool(18, &c.HasTransactions)
}

// NeedsTables reports whether only format 3 can store c.
func (c *TopicChange) NeedsTables() bool {
	return c.Op == Trim || c.IsKafka || c.HasTransactions || c.KafkaSettings != "" || (c.Fields|c.Config.NonZero())&^storedTopicFields != 0
}

// Floor makes all topics with the retention age Age drop their records below Position.
type Floor struct {
	Age      time.Duration
	Position record.Position
}

// SetFloors returns the control entry that raises one or more floors.
func SetFloors(floors []Floor) []byte {
	b := []byte{kindControl, controlFloors}
	for _, f := range floors {
		b = AppendU64(b, uint64(f.Age), uint64(f.Position))
	}
	return b
}

// decodeTopics reads the body of a control entry about topics.
func decodeTopics(typ byte, body []byte) (c Control, err error) {
	f := Fields{Rest: body}
	switch typ {
	case controlLimits:
		c.Limits = new(f.Limits())
		c.Format = FormatTopics
	case controlTopicRow:
		c.Topic = new(TopicChange)
		err = row.Read(f.Take(len(body)), c.Topic, (*TopicChange).fields)
		err = cmp.Or(err, c.Topic.Check())
		if op := c.Topic.Op; op < Create || op > Trim || !c.Topic.NeedsTables() {
			err = ErrMalformed
		}
	case controlTopic:
		c.Topic = &TopicChange{
			Op: Op(f.U8()), Name: f.Name(), ID: f.U64(), Config: f.TopicConfig(),
			First: record.Offset(f.U64()), Creator: f.U64(), Time: int64(f.U64()),
		}
		if op := c.Topic.Op; op < Create || op > Start {
			return Control{}, &unknownKindError{fmt.Sprintf("change %d of a topic", op)}
		}
		if c.Topic.Op == Update {
			c.Topic.Fields = storedTopicFields
		}
		err = c.Topic.Check()
	default:
		for !f.Short && (len(f.Rest) > 0 || c.Floors == nil) {
			c.Floors = append(c.Floors, Floor{time.Duration(f.U64()), record.Position(f.U64())})
		}
	}
	if err != nil || !f.IsDone() {
		return Control{}, fmt.Errorf("%w: control entry of type %d", ErrMalformed, typ)
	}
	return c, nil
}
