// Command plain appends a record to the topic "orders", and reads it back. It uses only gRPC and the generated
// stubs: the sidecar on localhost finds the nodes and holds the certificate. docs/sidecar/README.md shows its calls.
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run() error {
	// The proxy holds a write for up to 10 seconds while the nodes elect a leader.
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Second)
	defer cancel()

	largeRecords := grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(16 << 20)) // the default is 4 MiB
	conn, err := grpc.NewClient("localhost:8410", grpc.WithTransportCredentials(insecure.NewCredentials()), largeRecords)
	if err != nil {
		return err
	}
	defer conn.Close()
	topics := logv1.NewTopicsClient(conn)

	produced, err := topics.Produce(ctx, &logv1.TopicProduceRequest{Topic: "orders", Record: &logv1.Record{Value: []byte("from Go")}})
	if err != nil {
		return err
	}
	consumed, err := topics.Consume(ctx, &logv1.TopicConsumeRequest{Topic: "orders", Offset: produced.Offset})
	if err != nil {
		return err
	}
	fmt.Printf("%d: %s\n", produced.Offset, consumed.Record.Value)
	return nil
}
