package client_test

import (
	"bytes"
	"context"
	"fmt"
	"time"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
)

// withOrders starts a cluster whose topic "orders" has these values, and returns a client of its proxy.
func withOrders(values ...string) (_ *client.Client, end func()) {
	ctx := context.Background()
	cluster, err := devcluster.Start(devcluster.Options{Nodes: 1, AnyPort: true})
	check(err)
	check(cluster.Ready(ctx))
	c, err := client.Dial(cluster.Proxy(), nil)
	check(err)
	for _, value := range values {
		_, err := c.Topic("orders").ProduceOnce(ctx, value, &logv1.Record{Value: []byte(value)})
		check(err)
	}
	return c, func() {
		check(c.Close())
		check(cluster.Close())
	}
}

func ExampleCursor() {
	c, end := withOrders("tea", "milk") // usually client.Dial(client.DefaultAddress, nil)
	defer end()
	billing := c.Topic("orders").Cursor("billing")

	// Cursor.Each commits the cursor automatically.
	ctx, stop := context.WithCancel(context.Background())
	fmt.Println(billing.Each(ctx, func(r *logv1.ConsumeResponse) error {
		defer stop() // usually a signal does that
		fmt.Printf("first run: %s\n", r.Record.Value)
		return nil
	}))

	// Cursor.Follow leaves the commit to the caller. Of several callers, one reads and the others stand by.
	ctx, stop = context.WithCancel(context.Background())
	fmt.Println(billing.Follow(ctx, client.FollowOptions{}, func(r *logv1.ConsumeResponse) error {
		defer stop()
		fmt.Printf("second run: %s\n", r.Record.Value)
		return billing.Commit(ctx, r.Done)
	}))
	// Output:
	// first run: tea
	// context canceled
	// second run: milk
	// context canceled
}

func ExampleQueue_Work() {
	c, end := withOrders("unicorn", "tea") // usually client.Dial(client.DefaultAddress, nil)
	defer end()
	mail := c.Topic("orders").Queue("mail")

	ctx, stop := context.WithCancel(context.Background())
	fmt.Println(mail.Work(ctx, client.WorkOptions{}, func(_ context.Context, d *logv1.Delivery) error {
		if string(d.Record.Value) == "unicorn" {
			return fmt.Errorf("no such product: %w", client.ErrGiveUp) // any other error: try again later
		}
		defer stop() // usually a signal does that
		fmt.Printf("mailed %s\n", d.Record.Value)
		return nil
	}))

	sent, err := mail.RedriveDead(context.Background(), client.RedriveOptions{})
	check(err)
	fmt.Println("dead letters sent back:", sent.Total())
	// Output:
	// mailed tea
	// context canceled
	// dead letters sent back: 1
}

func ExampleClient_ProduceDone() {
	c, end := withOrders("tea") // usually client.Dial(client.DefaultAddress, nil)
	defer end()
	ctx := context.Background()

	got, err := c.Topic("orders").Queue("printer").Receive(ctx, client.ReceiveOptions{Wait: time.Minute})
	check(err)
	label := c.Topic("labels").Part(&logv1.Record{Value: bytes.ToUpper(got[0].Record.Value)})

	// One step appends the label and finishes the order.
	fmt.Println(c.ProduceDone(ctx, "", got[0].Receipt, label))

	// A second worker with the same order appends nothing.
	_, err = c.ProduceDone(ctx, "", got[0].Receipt, label)
	fmt.Println(apierr.ReasonOf(err))
	// Output:
	// [0] <nil>
	// ALREADY_DONE
}
