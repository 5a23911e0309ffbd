package produce

import (
	"google.golang.org/grpc/mem"

	"github.com/logd-io/logd/internal/base/rpc/buffers"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recorderr"
)

// partCost is the memory, in bytes, that each part of a held ProduceBatch takes in addition to its own size.
const partCost = 128

// A parser checks the request in o.msg, and moves its records and their destination to o. On entry, o.topic may hold
// the topic of the client's previous request, which saves an allocation. The error is for the client.
type parser func(svc *Service, o *op) error

// parseProduce is the parser of a ProduceRequest, whose record goes to the listener's topic.
func parseProduce(svc *Service, o *op) error {
	rec, err := recordOf(o.msg.Bytes(), svc.cfg.MaxRecordBytes)
	if err != nil {
		return err
	}
	o.rec = rec
	o.buf = o.msg.Take()
	o.topic = svc.relay.Topic
	o.size = len(rec) + opCost
	return nil
}

// parseTopicProduce is the parser of a TopicProduceRequest.
func parseTopicProduce(svc *Service, o *op) error {
	r, err := record.ParseTopicProduce(o.msg.Bytes(), o.topic)
	if err != nil {
		return malformed(err)
	}
	if err := checkRecord(r.Record, svc.cfg.MaxRecordBytes); err != nil {
		return err
	}
	o.size = len(o.msg.Bytes()) + opCost
	o.rec = r.Record
	o.buf = o.msg.Take()
	o.topic = r.Topic
	o.expected = r.Expected
	o.conditional = r.Conditional
	o.input = r.Done
	return nil
}

// locationCost is the memory, in bytes, that the outcome of a run may take for each record.
const locationCost = 16

// parseRun is the parser of a TopicRecords.
func parseRun(svc *Service, o *op) error {
	buf := buffers.Pool.Get(len(o.msg.Bytes()))
	o.buf = mem.NewBuffer(buf, &buffers.Pool)
	p, err := record.ParseTopicRecords(*buf, o.msg.Bytes(), svc.cfg.MaxRecordBytes)
	if err != nil {
		return recorderr.Refusal("", err)
	}
	o.msg.Free() // buf has a copy
	o.rec = p.Records
	o.run = load{int(p.Count), int64(len(p.Records))}
	o.size = cap(*buf) + o.run.count*locationCost + opCost
	o.topic = p.Topic
	o.expected = p.Expected
	o.conditional = p.Conditional
	return nil
}

// parseBatch is the parser of a ProduceBatchRequest.
func parseBatch(svc *Service, o *op) error {
	group, err := record.ParseProduceBatch(o.msg.Bytes(), svc.cfg.MaxRecordBytes)
	if err != nil {
		return recorderr.Refusal("", err)
	}
	o.group = group
	o.size = len(o.msg.Bytes()) + len(group)*partCost + opCost
	o.msg.Free() // the group has a copy
	return nil
}
