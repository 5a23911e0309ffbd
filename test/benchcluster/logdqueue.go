package main

import (
	"context"
	"flag"
	"fmt"
	"time"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

const (
	queueTopic  = "default"
	queueName   = "bench"
	receiveWait = 20 * time.Second
)

// logdQueue is a queue whose workers share these clients.
type logdQueue []logv1.TopicsClient

func (q logdQueue) create(ctx context.Context, from uint64, _ int) (queue, error) {
	_, err := q[0].SetQueue(ctx, &logv1.SetQueueRequest{
		Topic: queueTopic, Queue: queueName, Create: true, Offset: &from, Settings: &logv1.QueueSettings{MaxInFlight: new(uint32(maxOpen))},
	})
	return q, err
}

func (q logdQueue) work(ctx context.Context, worker, batch int, got func([]byte), more func() bool) (finished int, _ error) {
	client := q[worker%len(q)]
	resp, err := client.Receive(ctx, &logv1.ReceiveRequest{
		Topic: queueTopic, Queue: queueName, MaxRecords: uint32(batch), WaitMs: uint32(receiveWait.Milliseconds()),
	})
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	acks := acker{client: client}
	for held := resp.GetDeliveries(); len(held) > 0; {
		req := &logv1.AckRequest{Topic: queueTopic, Queue: queueName, Receipts: make([]string, 0, batch)}
		for _, d := range held {
			got(d.GetRecord().GetValue())
			req.Receipts = append(req.Receipts, d.GetReceipt())
		}
		if more() {
			req.NextRecords = uint32(batch)
		}
		acked, err := acks.ack(ctx, req)
		if err != nil {
			return finished, err
		}
		finished, held = finished+len(held), acked.GetDeliveries()
	}
	return finished, err
}

// unaryAcks keeps workers from using AckStream.
var unaryAcks = flag.Bool("unary-acks", false, "workers call Ack instead of AckStream, even with a backlog")

// acker sends the acknowledgements of one worker. It switches to a stream at the first acknowledgement that
// asks for further records.
type acker struct {
	client logv1.TopicsClient
	stream logv1.Topics_AckStreamClient
}

func (a *acker) ack(ctx context.Context, req *logv1.AckRequest) (_ *logv1.AckResponse, err error) {
	if a.stream == nil {
		if *unaryAcks || req.GetNextRecords() == 0 {
			return a.client.Ack(ctx, req)
		}
		if a.stream, err = a.client.AckStream(ctx); err != nil {
			return nil, err
		}
	}
	_ = a.stream.Send(req) // Recv returns the error
	return a.stream.Recv()
}

func (q logdQueue) state(ctx context.Context) (open uint64, waiting int, err error) {
	list, err := q[0].ListQueues(ctx, &logv1.ListConsumersRequest{Topic: queueTopic, Name: queueName})
	if err != nil {
		return 0, 0, err
	}
	found := list.GetQueues()
	if len(found) != 1 {
		return 0, 0, fmt.Errorf("%d queues have the name %s", len(found), queueName)
	}
	return found[0].GetLag(), int(found[0].GetWaiting()), nil
}

func (q logdQueue) remove(ctx context.Context) error {
	_, err := q[0].DeleteQueue(ctx, &logv1.DeleteQueueRequest{Topic: queueTopic, Queue: queueName})
	return err
}
