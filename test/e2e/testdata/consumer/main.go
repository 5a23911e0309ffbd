// Command consumer uses a cursor or a queue through a proxy until a test kills it. It has only the generated
// client, so it starts quickly. It begins to consume at the end of its standard input.
//
//	consumer ROLE ADDRESS TOPIC NAME WORKER OUTPUT...
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"os"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

type consumer struct {
	logv1.TopicsClient
	topic, name, worker string
	outputs             []string
	done                string
}

func main() {
	conn, err := grpc.NewClient("passthrough:///"+os.Args[2], grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		log.Fatal(err)
	}
	c := &consumer{TopicsClient: logv1.NewTopicsClient(conn), topic: os.Args[3], name: os.Args[4], worker: os.Args[5], outputs: os.Args[6:]}
	conn.Connect()
	_, _ = io.Copy(io.Discard, os.Stdin)
	log.Print("started")
	step := map[string]func(context.Context) error{"queue": c.copyByQueue, "cursor": c.copyByCursor, "print": c.print, "own": c.own}[os.Args[1]]
	for {
		if err := step(context.Background()); err != nil {
			fmt.Println("error:", err)
			c.done = ""
			time.Sleep(100 * time.Millisecond)
		}
	}
}

// output sleeps to simulate work, and then copies rec to the output topics. Sometimes the sleep outlasts the lease.
func (c *consumer) output(ctx context.Context, rec *logv1.Record, done string) error {
	time.Sleep(rand.N(10 * time.Millisecond))
	if rand.IntN(30) == 0 {
		time.Sleep(400 * time.Millisecond)
	}
	req := &logv1.ProduceBatchRequest{Done: done}
	for _, topic := range c.outputs {
		req.Parts = append(req.Parts, &logv1.TopicRecords{Topic: topic, Records: []*logv1.Record{{Value: rec.GetValue()}}})
	}
	_, err := c.ProduceBatch(ctx, req)
	if status.Code(err) == codes.AlreadyExists {
		fmt.Println("late")
		return nil
	}
	return err
}

func (c *consumer) copyByQueue(ctx context.Context) error {
	resp, err := c.Receive(ctx, &logv1.ReceiveRequest{Topic: c.topic, Queue: c.name, Worker: c.worker, MaxRecords: 3, WaitMs: 1000})
	for _, d := range resp.GetDeliveries() {
		if err := c.output(ctx, d.GetRecord(), d.GetReceipt()); err != nil {
			return err
		}
	}
	return err
}

// next commits the last record, and returns the next one or nil.
func (c *consumer) next(ctx context.Context) (*logv1.Record, error) {
	resp, err := c.Consume(ctx, &logv1.TopicConsumeRequest{Topic: c.topic, Cursor: c.name, Done: c.done, WaitMs: 1000, TakeOverAfterMs: 1000})
	c.done = resp.GetDone()
	return resp.GetRecord(), err
}

func (c *consumer) copyByCursor(ctx context.Context) error {
	rec, err := c.next(ctx)
	if rec == nil {
		return err
	}
	return c.output(ctx, rec, c.done)
}

// print handles a record by printing its offset, and at times commits it.
func (c *consumer) print(ctx context.Context) error {
	rec, err := c.next(ctx)
	if rec == nil {
		return err
	}
	time.Sleep(rand.N(time.Millisecond))
	fmt.Println("handled", rec.GetOffset())
	if rand.IntN(4) == 0 {
		if _, err = c.Commit(ctx, &logv1.CommitRequest{Topic: c.topic, Cursor: c.name, Done: c.done}); err == nil {
			fmt.Println("committed", rec.GetOffset())
		}
	}
	return err
}

// own prints the records of an exclusive stream, each with its done. It commits none.
func (c *consumer) own(ctx context.Context) error {
	stream, err := c.ConsumeStream(ctx, &logv1.TopicConsumeRequest{Topic: c.topic, Cursor: c.name, Exclusive: true})
	for err == nil {
		var resp *logv1.ConsumeResponse
		resp, err = stream.Recv()
		if resp.GetRecord() != nil {
			fmt.Println("got", resp.GetRecord().GetOffset(), resp.GetDone())
		}
	}
	return err
}
