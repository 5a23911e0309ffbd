package main

import (
	"context"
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

func (q logdQueue) work(ctx context.Context, worker, batch int, got func([]byte)) (int, error) {
	client := q[worker%len(q)]
	resp, err := client.Receive(ctx, &logv1.ReceiveRequest{
		Topic: queueTopic, Queue: queueName, MaxRecords: uint32(batch), WaitMs: uint32(receiveWait.Milliseconds()),
	})
	if len(resp.GetDeliveries()) == 0 {
		return 0, err
	}
	receipts := make([]string, 0, batch)
	for _, d := range resp.GetDeliveries() {
		got(d.GetRecord().GetValue())
		receipts = append(receipts, d.GetReceipt())
	}
	_, err = client.Ack(ctx, &logv1.AckRequest{Topic: queueTopic, Queue: queueName, Receipts: receipts})
	return len(receipts), err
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
