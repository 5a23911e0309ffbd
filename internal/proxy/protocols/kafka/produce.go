package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/base/rpc/buffers"
	"github.com/logd-io/logd/internal/proxy/calls/produce"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/protocols/kafka/ingest"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

const (
	// produceMaxItems bounds the topics and partitions of a request together.
	produceMaxItems = 20_000
	// produceItemBytes is the memory of a topic or partition with its outcome, without the name.
	produceItemBytes = 256
	// produceMaxMessages is how many refusals of a response have a message beside their code.
	produceMaxMessages = 16
)

var (
	errProduceLate   error = apierr.Overloaded{Why: "the request has waited for most of its timeout: produce less, or raise request.timeout.ms"}
	errProduceUnheld error = apierr.NotSent{Why: "the proxy has had no leader for longer than produce.hold_timeout"}
)

// produceRequest is a Produce request, of which only one partition's batch is in memory as the client sent it.
type produceRequest struct {
	*request
	transactionalID string
	frame           produceFrame
	call            *produce.KafkaCall // has an outcome for each partition of topics
	limits          ingest.Limits

	acks    int16
	timeout time.Duration
	refusal error // of all partitions that are still to be read

	topics     []produceTopic
	items      int
	itemBytes  int
	itemMemory membudget.Reservation
}

type produceTopic struct {
	name       string
	partitions []producePartition
}

type producePartition struct {
	index  int32
	ticket produceTicket
}

// produce queues each partition's batch as soon as it has arrived.
func (r *request) produce(ctx context.Context) (finish, error) {
	call, err := r.Produces.NewKafkaCall(ctx, r.principal)
	if err != nil {
		return nil, err
	}
	// A wait for memory or for the rate must not outlast the proxy.
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stop := context.AfterFunc(r.Relay.Ending(), func() { cancel(relay.ErrStopping) })
	defer stop()

	p := &produceRequest{
		request: r, call: call,
		frame:      produceFrame{body: &r.body, isFlexible: r.version >= 9},
		limits:     ingest.Limits{Batch: r.MaxBatchBytes, Record: r.maxRecordBytes()},
		itemMemory: membudget.From(ctx).Reserve(membudget.Windows),
	}
	p.readOptions()
	if p.acks != 0 {
		// After its timeout the client sends the request again, so a longer wait would append batches twice. The client's
		// clock has also run while the request waited behind earlier ones. A fifth of the time is left for the commit.
		var endWaits context.CancelFunc
		ctx, endWaits = context.WithTimeoutCause(ctx, max(p.timeout/5*4, time.Second)-r.age(), errProduceLate)
		defer endWaits()
	}
	for left := p.readCount(); left > 0 && p.frame.err == nil; left-- {
		p.readTopic(ctx)
	}
	p.frame.skipTags()
	return p.respond, p.frame.err
}

// maxRecordBytes returns the size of the largest record that any topic could take through this proxy.
func (r *request) maxRecordBytes() int {
	if lowered := r.Produces.MaxRecordBytes(); lowered < record.MaxBytes {
		return lowered
	}
	return record.MaxLargeBytes
}

func (p *produceRequest) readOptions() {
	if p.version >= 3 {
		switch idBytes := p.frame.stringLength(); {
		case idBytes > record.MaxTransactionalID:
			p.frame.skip(idBytes)
			p.refusal = kafkaerr.New(kerr.TransactionalIDAuthorizationFailed, "the transactional id has %d bytes, and the limit is %d", idBytes, record.MaxTransactionalID)
		case idBytes > 0:
			p.transactionalID = string(p.frame.fill(make([]byte, idBytes)))
		}
	}
	p.acks = p.frame.int16()
	p.timeout = time.Duration(p.frame.int32()) * time.Millisecond
	if p.acks < -1 || p.acks > 1 {
		p.refusal = kafkaerr.New(kerr.InvalidRequiredAcks, "acks is %d; use -1, 0 or 1", p.acks)
	}
}

// readCount reads a number of topics or partitions.
func (p *produceRequest) readCount() int {
	n := p.frame.length()
	p.items += n
	if p.items > produceMaxItems {
		p.frame.fail(fmt.Errorf("it has %d topics and partitions, the limit is %d; send smaller requests", p.items, produceMaxItems))
	}
	return n
}

// reserveItem counts memory that lasts until the response. The request cannot wait for it, because it keeps that memory
// while it waits for its next batch. The first few items belong to the call's fixed cost.
func (p *produceRequest) reserveItem(nameBytes int) {
	p.itemBytes += produceItemBytes + nameBytes
	if held := p.itemMemory.Size(); p.itemBytes > held+membudget.SmallBytes {
		p.frame.fail(p.itemMemory.Require(p.itemBytes))
		p.conn.listBytes.Add(int64(p.itemMemory.Size() - held))
	}
}

func (p *produceRequest) releaseItems() {
	p.conn.listBytes.Add(-int64(p.itemMemory.Size()))
	p.itemMemory.Release()
}

func (p *produceRequest) readTopic(ctx context.Context) {
	topic := produceTopic{name: p.frame.topic()}
	p.reserveItem(len(topic.name))
	var errName error
	if err := record.CheckBareTopic(topic.name); err != nil {
		errName = kafkaerr.New(kerr.InvalidTopicException, "%.400v", err)
	}
	for left := p.readCount(); left > 0 && p.frame.err == nil; left-- {
		p.reserveItem(0)
		partition := producePartition{index: p.frame.int32()}
		size := p.frame.length()
		after := p.body.N - int64(size)
		err := errName
		if err == nil {
			err = p.appendBatch(ctx, topic.name, &partition, size)
		}
		if err != nil {
			p.call.Refuse(err)
			p.frame.skip(int(p.body.N - after))
		}
		if errors.As(err, new(apierr.Overloaded)) {
			p.refusal = err // each further partition would wait as long
		}
		topic.partitions = append(topic.partitions, partition)
		p.frame.skipTags()
	}
	p.frame.skipTags()
	p.topics = append(p.topics, topic)
}

// appendBatch reads a batch of the given size, and queues it. After a refusal, some of it may be unread.
func (p *produceRequest) appendBatch(ctx context.Context, topic string, partition *producePartition, size int) error {
	if partition.index < 0 || partition.index >= record.MaxPartitions {
		return kafkaerr.New(kerr.UnknownTopicOrPartition, "no topic has the partition %d", partition.index)
	}
	header, err := ingest.ParseHeader(p.frame.fill(make([]byte, min(size, ingest.HeaderBytes))))
	if err != nil {
		return err
	}
	name := record.PartitionName(topic, int(partition.index))
	producer := header.Producer()
	producer.SentBytes = uint32(size)
	if header.IsTransactional() {
		if p.transactionalID == "" { // a node would take the batch for a plain one, which readers see at once
			return kafkaerr.New(kerr.TransactionalIDAuthorizationFailed, "a batch is transactional, but its request has no transactional id")
		}
		producer.TransactionalID = p.transactionalID
	}
	// This precedes the refusals below, after which the client may send the same sequence again.
	partition.ticket = p.conn.produces.begin(name, &producer, header.Count())
	if !p.canHold(&producer) {
		return cmp.Or(p.Relay.Tables.Load().LeaderRefusal(), errProduceUnheld)
	}
	if err := p.admit(ctx, size-ingest.HeaderBytes); err != nil {
		return err
	}
	batch, err := p.translate(ctx, &header, size-ingest.HeaderBytes)
	if err != nil {
		return err
	}
	p.Relay.Rates.ChargeProduced(p.principal, batch.Buffer.Len())
	for i := range batch.Parts {
		batch.Parts[i].Topic = name
	}
	batch.Parts[0].Kafka = &producer
	p.call.Append(batch.Parts, batch.Buffer, batch.Memory)
	return nil
}

// canHold reports whether a batch may wait for a leader, if there is none.
//
// An idempotent batch waits only during the first hold timeout of an outage, and its producer retries later ones. If such a
// batch expires in Java's producer during its first attempt, that producer leaves a gap in its sequence. It then writes
// nothing to the partition until the next batch has expired too, up to two minutes later.
func (p *produceRequest) canHold(producer *record.KafkaBatch) bool {
	if producer.IsIdempotent() {
		return p.outage.duration() < p.Relay.HoldTimeout
	}
	return !p.isOverdue()
}

// admit decides whether a payload is read. A client above its rate waits here, where it holds no buffer.
func (p *produceRequest) admit(ctx context.Context, size int) error {
	if p.refusal != nil {
		return p.refusal
	}
	if err := p.limits.CheckPayload(size); err != nil {
		return err
	}
	var maxWait time.Duration // 0: no limit
	if deadline, ok := ctx.Deadline(); ok {
		maxWait = max(time.Until(deadline), time.Nanosecond)
	}
	return relay.RateLimitError(p.Relay.Rates.WaitProduce(ctx, p.principal, maxWait))
}

// translate reads and translates the payload of a batch.
func (p *produceRequest) translate(ctx context.Context, header *ingest.Header, size int) (ingest.Batch, error) {
	memory := membudget.From(ctx).Reserve(membudget.Requests)
	defer memory.Release()
	if size > membudget.SmallBytes {
		if err := memory.WaitBriefly(ctx, buffers.Capacity(size)); err != nil {
			return ingest.Batch{}, err
		}
	}
	payload := buffers.Pool.Get(size)
	defer buffers.Pool.Put(payload)
	p.frame.fill(*payload)
	if p.frame.err != nil {
		return ingest.Batch{}, p.frame.err
	}
	return ingest.Translate(ctx, header, *payload, p.limits)
}

// respond is the request's finish.
func (p *produceRequest) respond() (response, error) {
	defer p.releaseItems()
	outcomes, servedBy := p.call.Wait()
	p.servedBy = servedBy
	if p.frame.err != nil {
		return nil, p.frame.err
	}
	resp := kmsg.NewPtrProduceResponse()
	resp.Topics = make([]kmsg.ProduceResponseTopic, len(p.topics))
	refused := 0
	for i, topic := range p.topics {
		results := make([]kmsg.ProduceResponseTopicPartition, len(topic.partitions))
		for j, partition := range topic.partitions {
			results[j] = p.resultOf(topic.name, partition, outcomes[j])
			if results[j].ErrorCode != 0 {
				refused++
			}
			if refused > produceMaxMessages {
				results[j].ErrorMessage = nil
			}
		}
		outcomes = outcomes[len(results):]
		resp.Topics[i] = kmsg.ProduceResponseTopic{Topic: topic.name, Partitions: results}
	}
	switch {
	case p.acks != 0:
		return resp, nil
	case refused > 0:
		// Only a closed connection makes such a client refresh its metadata.
		return nil, fmt.Errorf("a Produce request with acks=0 has failed with %s", p.firstCode.Message)
	}
	return nil, nil
}

func (p *produceRequest) resultOf(topic string, partition producePartition, outcome produce.KafkaOutcome) kmsg.ProduceResponseTopicPartition {
	result := kmsg.NewProduceResponseTopicPartition()
	result.Partition = partition.index
	if outcome.Err != nil {
		result.BaseOffset = -1
		result.ErrorCode, result.ErrorMessage = p.outcome(outcome.Err, topic)
		return result
	}
	result.BaseOffset = int64(outcome.Offset)
	if outcome.AppendTime != 0 {
		result.LogAppendTime = time.Unix(0, outcome.AppendTime).UnixMilli()
	}
	p.conn.produces.succeed(partition.ticket)
	return result
}
