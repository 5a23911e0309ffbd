// Command hello appends a record and reads the log from its beginning.
package main

import (
	"context"
	"fmt"
	"os"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

func main() {
	fmt.Fprintln(os.Stderr, hello(context.Background()))
	os.Exit(1)
}

// hello returns only on an error, because the log has no end.
func hello(ctx context.Context) error {
	conn, err := grpc.NewClient("localhost:8410", grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	client := logv1.NewLogClient(conn)
	if _, err := client.Produce(ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte("hello")}}); err != nil {
		return err
	}
	records, err := client.ConsumeStream(ctx, &logv1.ConsumeRequest{Offset: 0})
	for err == nil {
		var next *logv1.ConsumeResponse
		if next, err = records.Recv(); err == nil {
			fmt.Printf("%d: %s\n", next.Record.Offset, next.Record.Value)
		}
	}
	return err
}
